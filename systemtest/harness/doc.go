// Package harness runs clusters of real processes, injects faults into them, and checks that users are not affected.
// The packages beside it hold the tests, one subject each.
//
// Most tests follow these steps:
//
//  1. [StartCluster] starts nodes and waits until they are ready, and [Probe] starts users that continuously request a
//     project's page.
//  2. A [Node] is killed, stopped or paused, either at an arbitrary time or at a fault point ([Node.Arm]). Other tests
//     damage files, disks, containers, engines, networks and databases; docs/DEVELOPMENT-WORKFLOW.md lists them.
//  3. [Prober.Check] reports each failed request, and [Cluster.AwaitSettled] waits until the cluster matches its desired
//     state with no leftovers.
//
// A [Testbed] runs these steps once for every fault point. Tests that inject no fault use a [SharedCluster].
//
// Waits return as soon as their condition holds, and time out only because of a bug. Processes exit with their test, or
// are killed by the kernel if the test is killed. A failing test prints the nodes' logs. Paths are relative to the
// test's package, which must be a subdirectory of systemtest.
//
// Set KONTIKI_BINARY to test an existing binary instead of building one. With KONTIKI_FAULTS=all, nodes are killed at
// every fault point; otherwise a sample is used. KONTIKI_RACE_BINARY names a static binary with the race detector, for
// clusters that set [Options.Race]. A race report in a node's log fails the test.
package harness
