/** The randomness port, which lets a simulation's seed determine every choice. */
export interface Random {
  /** A number in [0, 1). Never for keys or tokens. */
  fraction(): number;
  /** Lower-case hex of `bytes` unpredictable bytes, for ids and tokens. */
  hex(bytes: number): string;
}
