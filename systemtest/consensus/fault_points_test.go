package consensus

import (
	"go/ast"
	"go/token"
	"path"
	"slices"
	"strings"
	"testing"

	"kontiki/internal/base/testtier"
	"kontiki/systemtest/harness"
)

// covered lists the fault points that no scenario reaches, by prefix, with the test that does, as package.Function.
var covered = map[string]string{
	"agent.restart.":     "internal/agent.TestFaultAtEveryPointOfApps",
	"hostpath.record.":   "internal/volume/hostpath.TestAFailedRecordIsRetried",
	"agent.job.":         "systemtest/compose.TestJobRunsOnceAfterAKill",
	"preview.status.":    "internal/preview.TestStatusSurvivesALeaderChange",
	"jobs.trigger.":      "internal/jobs.TestSchedulerRecoversFromFaults",
	"agent.folder.":      "systemtest/compose.TestWritesToASourceFolderAreNotLost",
	"docker.rescue.":     "systemtest/volume.TestDataOutsideVolumesGoesToTheTrash",
	"trash.purge.":       "systemtest/volume.TestSystemTrash",
	"agent.stray.":       "internal/agent.TestFaultAtEveryPoint",
	"agent.declare.":     "internal/agent.TestFaultWhileServicesAreDeclared",
	"agent.task.stop.":   "internal/agent.TestFaultAtEveryPointOfTasks",
	"agent.database.":    "internal/agent.TestAGroupIsCreatedAndDissolvedOnceDespiteFaults",
	"database.decision.": "systemtest/database.TestReplicationIsAdoptedUpdatedAndRemoved",
	"docker.supervisor.": "systemtest/database.TestReplicationIsAdoptedUpdatedAndRemoved",
	"docker.files.":      "internal/engine/docker.TestInterruptedFileCopyLeavesNoVolume",
	"docker.folder.":     "internal/engine/docker.TestANamedUserGetsAFolderVolumeAfterEveryFault",
	"artifact.chunk.":    "internal/blob.TestCrashAtEveryChunkFaultPoint",
	"static.shared.":     "internal/static.TestDamagedSharedFileIsRepairedInAllReleases",
	"artifact.refetch.":  "internal/blob.TestInjectedFaultsBetweenNodes",
	"authority.":         "node.TestCAIsReplacedImmediately",
	"backup.file.":       "internal/backup/store.TestPutSucceedsAfterAnInterruptedPut",
	"backup.hold.":       "node.TestRestoredClusterServesItsProjects",
	"backup.order.":      "internal/backup/schedule.TestBackupCompletesAfterAnyNodeFailure",
	"backup.remove.":     "internal/backup/schedule.TestInterruptedRemoval",
	"backup.report.":     "internal/backup/schedule.TestBackupCompletesAfterAnyNodeFailure",
	"backup.upload.":     "internal/backup/store.TestPutSucceedsAfterAnInterruptedPut",
	"backup.write.":      "node.TestRestoredClusterServesItsProjects",
	"certs.":             "internal/certs.TestSystemInterruptedOrderIsRepeatedAtMostOnce",
	"certs.record.":      "internal/certs.TestOrderInterruptedAfterCreatingItsDNSRecordIsResumed",
	"cluster.apply.":     "systemtest/consensus.TestSystemDivergedNodeResyncs",
	"cluster.members.":   "systemtest/consensus.TestSystemKillLeaderDuringJoin",
	"cluster.notice.":    "cluster.TestADeposedLeaderDoesNotSendItsSuccessorsCommitIndex",
	"cluster.snapshot.":  "cluster.TestFaultPoints",
	"cluster.term.":      "systemtest/consensus.TestSystemKillVoterDuringElection",
	"cluster.truncate.":  "cluster.TestFaultPoints",
	"database.import.":   "systemtest/volume.TestFailedPostgresImportsChangeNothing",
	"docker.discard.":    "internal/engine/docker.TestSystemInterruptedVolumeRemoval",
	"docker.exec.":       "systemtest/access.TestExecRunForwardAndCopy",
	"docker.extract.":    "systemtest/access.TestExecRunForwardAndCopy",
	"docker.signal.":     "systemtest/access.TestExecRunForwardAndCopy",
	"docker.image.":      "internal/engine/docker.TestSystemSiteServerResumesAfterEveryFault",
	"docker.orphans.":    "internal/engine/docker.TestSystemOrphanedProcessesAreKilled",
	"docker.rename.":     "internal/engine/docker.TestSystemSiteServerResumesAfterEveryFault",
	"docker.unpause.":    "internal/engine/docker.TestSystemSiteServerResumesAfterEveryFault",
	"docker.volumes.":    "internal/engine/docker.TestSystemVolumeDataIsReadAndRestored",
	"docker.sweep.":      "internal/engine/docker.TestSystemInterruptedSweep",
	"failover.":          "systemtest/volume.TestComposeApplicationFailsOver",
	"fence.save.":        "internal/fence.TestAFenceIsReportedOnlyOnceItIsSaved",
	"lease.":             "systemtest/volume.TestComposeApplicationFailsOver",
	"ingress.want.":      "internal/ingress.TestFaultsDuringOnDemandStart",
	"logs.remove.":       "internal/logs.TestLogsOfPrunedDeploymentsAreRemoved",
	"mirror.":            "internal/mirror.TestSystemNoFaultPointLosesOrDoublesAnything",
	"move.":              "systemtest/volume.TestVolumeMoveSurvivesKills",
	"network.commit.":    "internal/network.TestAttachResumesAfterEveryFault",
	"docker.network.":    "systemtest/compose.TestProjectNetwork",
	"node.move.":         "node.TestSingleNodeChangesAddress",
	"notify.":            "internal/monitor/notify.TestNextLeaderResumesDelivery",
	"pki.save.":          "systemtest/consensus.TestSystemInterruptedInit",
	"recover.":           "node.TestRecoverCreatesASingleNodeCluster",
	"restore.after":      "node.TestRestoredClusterServesItsProjects",
	"restore.before":     "node.TestRestoredClusterServesItsProjects",
	"restore.stage.":     "internal/volume/transfer.TestStagedVolumeDataIsRemovedUnlessTheStateNeedsIt",
	"volume.report.":     "internal/agent.TestAFailedVolumeReportIsRepeated",
	"restore.volumes.":   "systemtest/volume.TestScheduledBackupRestoresVolumes",
	"secret.drop.":       "internal/secret.TestFaultsLeaveNothingHalfDone",
	"secret.key.":        "internal/secret.TestRotationInterruptedAtEveryPoint",
	"secret.reseal.":     "internal/secret.TestRotationInterruptedAtEveryPoint",
	"secret.rotate.":     "internal/secret.TestRotationInterruptedAtEveryPoint",
	"secret.save.":       "systemtest/consensus.TestSystemInterruptedInit",
	"snapshot.":          "systemtest/volume.TestSnapshotsSurviveKills",
	"volume.stage.":      "systemtest/volume.TestRestoreExportAndImport",
	"volume.switch.":     "systemtest/volume.TestRestoreExportAndImport",
	"volume.discard.":    "systemtest/volume.TestRestoreExportAndImport",
	"volume.import.":     "systemtest/volume.TestRestoreExportAndImport",
	"restore.report.":    "systemtest/volume.TestRestoreExportAndImport",
	"wal.":               "internal/database/wal.TestInterruptedStepsAreRepeated",
	"snapshot.backup.":   "systemtest/volume.TestPointInTimeRecoveryOutlivesTheCluster",
	"snapshot.replay.":   "systemtest/volume.TestPointInTimeRecoveryOutlivesTheCluster",
	"snapshot.hook.":     "systemtest/volume.TestSnapshotHookReplacesThePause",
	"snapshot.s3.":       "systemtest/volume.TestSnapshotsInS3OutliveTheCluster",
	"project.import.":    "systemtest/volume.TestProjectRestore",
	"static.leave.":      "internal/static.TestSIGKILLAtEveryPointThenEnsureAgain",
	"upgrade.":           "internal/upgrade.TestBinaryIsAlwaysComplete",

	"postgres.":            "systemtest/postgres.TestKillAtEveryFaultPoint",
	"postgres.initialize.": "systemtest/postgres.TestSystemServerWithoutReplication",
}

// coveredBy returns the test that covered lists for a point, or "". The longest prefix wins.
func coveredBy(point string) string {
	longest := ""
	for prefix := range covered {
		if strings.HasPrefix(point, prefix) && len(prefix) > len(longest) {
			longest = prefix
		}
	}
	return covered[longest]
}

// TestEveryFaultPointIsReachedOrCovered compares the fault points in the source code with the scenarios and with covered.
func TestEveryFaultPointIsReachedOrCovered(t *testing.T) {
	testtier.Slow(t)
	all, tests := harness.AllPoints(t), testLiterals(t)
	reached := map[string]bool{}
	for _, s := range slices.Concat(embeddedScenarios, engineScenarios) {
		found := s.reaches(all)
		for _, point := range found {
			reached[point] = true
		}
		for _, point := range s.sample {
			if !slices.Contains(found, point) {
				t.Errorf("%s: the sample has %s, which the scenario does not reach", s.name, point)
			}
		}
		for _, prefix := range s.points {
			if !slices.ContainsFunc(all, func(point string) bool { return strings.HasPrefix(point, prefix) }) {
				t.Errorf("%s: no point begins with %s", s.name, prefix)
			}
		}
	}
	for _, point := range all {
		test := coveredBy(point)
		switch {
		case test == "" && !reached[point]:
			t.Errorf("no scenario reaches %s: name the test that does in covered, or write one", point)
		case test != "" && reached[point]:
			t.Errorf("a scenario reaches %s: take it out of covered", point)
		case test != "" && !slices.Contains(tests[test], point):
			t.Errorf("%s is said to be covered by %s, which does not name it", point, test)
		}
	}
	for prefix := range covered {
		if !slices.ContainsFunc(all, func(point string) bool { return strings.HasPrefix(point, prefix) }) {
			t.Errorf("covered has %s, and there is no such point", prefix)
		}
	}
	t.Logf("%d points, scenarios reach %d of them", len(all), len(reached))
}

// incidental lists prefixes of points that a node may reach in any scenario: the Raft log, requests from other nodes,
// startup checks and retention.
var incidental = []string{"cluster.", "artifact.chunk.", "artifact.fetch.", "artifact.put.", "agent.report.", "agent.repair.", "agent.switch.",
	"agent.creating_symlinks.", "agent.app.", "artifact.remove.", "docker.untag.", "docker.remove.", "logs.output.", "static.remove."}

// TestSystemScenariosReachTheirFaultPoints runs every scenario without a fault. The executor reaches all of the scenario's
// points, and no others when the scenario is marked as whole. Scenarios with engines take minutes and run in make faults only.
func TestSystemScenariosReachTheirFaultPoints(t *testing.T) {
	for _, k := range testbedKinds {
		if k.engines && !harness.FullRun() {
			continue
		}
		t.Run(k.name, func(t *testing.T) {
			t.Parallel()
			b := newTestbedOf(t, k, nil)
			for _, s := range k.scenarios {
				if s.prepare != nil {
					s.prepare(t, b)
				}
				t.Run(s.name, func(t *testing.T) { tryWithoutFault(t, b, s) })
			}
		})
	}
}

func tryWithoutFault(t *testing.T, b *harness.Testbed, s scenario) {
	executor := executorOf(t, b, s)
	fresh := func() { // a process records a point once
		if !executor.Running() {
			executor.Forget(t)
			return
		}
		executor.Kill(t)
		executor.Forget(t)
		executor.Start(t)
		b.AwaitReady(t, executor)
		b.AwaitMembers(t)
	}
	points := s.reaches(harness.AllPoints(t))
	s.steps(t, b, harness.Fault{Executor: executor, Via: b.Nodes[0], Arm: fresh, Inject: func() {}, Restart: func() {}})
	b.Check(t)
	if strings.HasPrefix(s.points[0], "artifact.remove.") {
		executor.AwaitMark(t, points[0], "reached") // an unreferenced blob is removed after a delay
	}
	reached := executor.Reached(t)
	for _, n := range b.Nodes {
		for point := range n.Reached(t) {
			reached[point] = reached[point] || harness.OnLeader(point)
		}
	}
	for _, point := range points {
		if !reached[point] {
			t.Errorf("it does not reach %s", point)
		}
	}
	for point, there := range reached {
		if there && s.whole && !slices.Contains(points, point) && !slices.ContainsFunc(incidental, func(prefix string) bool { return strings.HasPrefix(point, prefix) }) {
			t.Errorf("it reaches %s, which is not in the list", point)
		}
	}
}

// testLiterals returns the string literals of each test in the module, keyed by package.Function.
func testLiterals(t testing.TB) map[string][]string {
	t.Helper()
	files, err := harness.SourceTree(true)
	if err != nil {
		t.Fatal(err)
	}
	found := map[string][]string{}
	for name, syntax := range files {
		for _, decl := range syntax.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok || f.Recv != nil {
				continue
			}
			key := path.Dir(name) + "." + f.Name.Name
			found[key] = nil // include tests without literals
			ast.Inspect(f, func(n ast.Node) bool {
				if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING {
					found[key] = append(found[key], strings.Trim(lit.Value, "\"`"))
				}
				return true
			})
		}
	}
	return found
}
