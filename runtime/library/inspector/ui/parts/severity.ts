/** A status category, which determines the colour and the icon. */
export type Severity = 'good' | 'bad' | 'busy' | 'idle' | 'next' | 'time';
