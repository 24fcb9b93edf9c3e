/**
 * The entry point `mycelium-mesh/testing`, with which users test their own machines.
 *
 * @module testing
 */
export { modelTests } from './model-tests.ts';
export type { ModelTestOptions, SystemUnderTest } from './model-options.types.ts';
export type { ModelTest, ModelTests, SnapshotOptions } from './model.types.ts';
export type { SentMessage } from './model-run.ts';
export { testMachine, type MachineFailure, type MachineTest } from './test-machine.ts';
export { edgePaths, exploreMachine } from './explore-machine.ts';
export type { EdgePath, Model } from './explore-machine.ts';
export { graphOptions, stateName } from './model-paths.ts';
export type { GraphOptions, ModelOptions, ThrownStep } from './model-paths.ts';
export { createProbe, createPromiseProbe, startTestTree } from './test-tree.ts';
export type { Probe, PromiseProbe, TestTools, TestTree } from './test-tree.ts';
export { exploreTree } from './explore/explore-tree.ts';
export type * from './explore/explore.types.ts';
export type { ExploreOptionsOf } from './explore/typed-explore.types.ts';
export { checkRelease } from './releases/check-release.ts';
export type { CheckReleaseOptions, Finding, ReleaseCheck } from './releases/check-release.ts';
export {
  savedRelease,
  type SavedRelease,
  type SavedReleaseOptions,
} from './releases/saved-records.ts';
