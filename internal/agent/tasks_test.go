package agent

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

func withRelease(commands int) func(*fsm.Spec) {
	return func(s *fsm.Spec) {
		s.Container.Release = slices.Repeat([]fsm.ReleaseCommand{{Command: []string{"migrate"}}}, commands)
	}
}

// atLevel8 is onStage for a cluster at the level that has tasks and services.
func atLevel8(t *testing.T, test func(*stage)) {
	t.Helper()
	onStage(t, nil, func(s *stage) {
		s.must(fsm.ClusterLevel{Level: fsm.Level8})
		test(s)
	})
}

// finishTask ends the running task of a deployment. It fails with the given output unless that is "".
func (s *stage) finishTask(deployment, failure string) {
	s.t.Helper()
	c := peek(s.disk, s.disk.containers, "shop/"+deployment)
	if c == nil {
		s.t.Fatalf("deployment %s runs no task\n%s", deployment, s.log.String())
	}
	s.disk.set(func() { c.Running, c.answers = false, failure })
	pass(2 * time.Second)
}

func (s *stage) wantTasks(want ...string) {
	s.t.Helper()
	s.disk.set(func() {
		if !slices.Equal(s.disk.tasks, want) {
			s.t.Errorf("started tasks %q, want %q\n%s", s.disk.tasks, want, s.log.String())
		}
	})
}

func TestReleaseCommandsRunInOrderBeforeTheSwitch(t *testing.T) {
	atLevel8(t, func(s *stage) {
		s.run(1)
		s.run(2, withRelease(2))
		s.wantTasks("#2  0")
		s.finishTask(id(2), "")
		s.want(1, fsm.StatusActive)
		s.finishTask(id(2), "")
		if d := s.want(2, fsm.StatusActive); d.Tasks != (fsm.TaskProgress{Done: 2}) {
			t.Errorf("tasks: %+v", d.Tasks)
		}
		s.wantRunning(2)
		s.wantTasks("#2  0", "#2  1")
	})
}

func TestAFencedClusterStartsNoReleaseCommand(t *testing.T) {
	atLevel8(t, func(s *stage) {
		s.run(1)
		s.fenced.Store(true)
		s.run(2, withRelease(1))
		s.failed(2, errs.Fenced)
		s.wantTasks()
	})
}

func TestFailedReleaseCommandReportsItsOutput(t *testing.T) {
	atLevel8(t, func(s *stage) {
		s.run(1)
		s.run(2, withRelease(1), withEnv)
		s.finishTask(id(2), "password hunter2 was rejected")
		f := s.failed(2, errs.Unhealthy)
		if f.Transient || !slices.Contains(f.LogTail, "| password *** was rejected") || !strings.Contains(f.Message, "release command failed") {
			t.Errorf("failure: %+v", f)
		}
		if s.get(2).Tasks.Node != "n1" {
			t.Error("another target could repeat the command")
		}
		s.must(fsm.DeploymentFail{ID: id(2), Phase: s.get(2).Phase, Failure: *f})
		s.wantRunning(1)
		if s.get(2).Tasks.Node != "" {
			t.Error("the task lock was not released")
		}
	})
}

func TestReleaseCommandSurvivesANodeRestart(t *testing.T) {
	atLevel8(t, func(s *stage) {
		s.run(1, withRelease(1))
		s.stop()
		s.start()
		pass(time.Second)
		s.finishTask(id(1), "")
		s.want(1, fsm.StatusActive)
		s.wantTasks("#1  0")
	})
}

func TestRollbackAndPreviewRunNoReleaseCommand(t *testing.T) {
	atLevel8(t, func(s *stage) {
		s.run(1, withRelease(1))
		s.finishTask(id(1), "")
		s.run(2)
		start := func(b fsm.Body, n int) {
			s.must(b)
			s.must(fsm.DeploymentStart{ID: id(n), Builder: "n1", Targets: []string{"n1"}})
		}
		start(fsm.DeploymentRollback{ID: id(3), Project: "shop"}, 3)
		s.want(3, fsm.StatusActive)
		reference, _ := s.version(4, false)
		start(fsm.DeploymentCreate{ID: id(4), Project: "shop", Preview: true, Source: ofImage(reference), Spec: appSpec(withRelease(1))}, 4)
		s.want(4, fsm.StatusPreview)
		s.wantTasks("#1  0")
		start(fsm.DeploymentRollback{ID: id(5), Project: "shop", Target: id(4)}, 5)
		s.wantTasks("#1  0", "#5  0")
	})
}

// A task on an unreachable node may still be running, even after its deployment has been canceled.
func TestReleaseCommandWaitsForAnotherNodesTask(t *testing.T) {
	atLevel8(t, func(s *stage) {
		s.stop()
		reference, ref := s.version(1, false)
		s.must(fsm.DeploymentCreate{ID: id(1), Project: "shop", Create: true, Source: ofImage(reference), Spec: appSpec(withRelease(1))})
		s.must(fsm.DeploymentStart{ID: id(1), Builder: "n2", Targets: []string{"n2"}})
		s.must(fsm.StepReport{Deployment: id(1), Phase: fsm.PhasePullingSource, Attempt: 1, Node: "n2",
			Artifact: &fsm.Artifact{Kind: fsm.ArtifactImage, Image: &ref}})
		s.must(fsm.TaskReport{Deployment: id(1), Node: "n2", Running: true})
		s.must(fsm.DeploymentCancel{ID: id(1)})
		s.start()
		s.run(2, withRelease(1))
		pass(11 * time.Minute)
		s.wantTasks()
		if f := s.failed(2, errs.Deadline); !strings.Contains(f.Message, "release command of deployment #1 may still be running on node n2") {
			t.Errorf("failure: %s", f.Message)
		}
		s.retry(2)
		s.must(fsm.NodeStatus{ID: "n2", State: fsm.NodeLost})
		if f := s.failed(2, errs.Conflict); f.Transient || !strings.Contains(f.Hint, "kontiki peers remove n2") {
			t.Errorf("once the node is lost: %+v", f)
		}
		s.must(fsm.TaskReport{Deployment: id(1), Node: "n2"})
		s.retry(2)
		s.wantTasks("#2  0")
	})
}

func TestReassignedTaskFinishesBeforeItsLockIsReleased(t *testing.T) {
	atLevel8(t, func(s *stage) {
		s.run(1, withRelease(1))
		s.must(fsm.DeploymentAssign{ID: id(1), Phase: fsm.PhaseCopyingFiles, Builder: "n2", Targets: []string{"n2"}})
		pass(time.Minute)
		claim := fsm.TaskReport{Deployment: id(1), Node: "n2", Running: true}
		if r := s.f.Append(fsm.NewCommand(claim, "test"))[0]; errs.CodeOf(r.Err) != errs.StaleReport {
			t.Fatalf("n2 got the lock while the task was running on n1: %v", r.Err)
		}
		s.finishTask(id(1), "")
		s.must(claim)
	})
}

// service returns version v of a service of the shop that starts after the given services.
func (s *stage) service(name string, v int, after []string, adjust ...func(*fsm.Spec)) fsm.Service {
	reference, _ := s.version(v, false)
	out := fsm.Service{Name: name, OneShot: name == "migrate", Image: ofImage(reference).Image,
		Spec: appSpec(adjust...), Input: fmt.Sprint(v)}
	for _, other := range after {
		condition := fsm.ServiceHealthy
		if other == "migrate" {
			condition = fsm.ServiceCompleted
		}
		out.DependsOn = append(out.DependsOn, fsm.Dependency{Service: other, Condition: condition})
	}
	return out
}

// compose starts deployment n of the shop with the given services, all on n1.
func (s *stage) compose(n int, preview bool, services ...fsm.Service) {
	s.t.Helper()
	s.must(fsm.DeploymentCreate{ID: id(n), Project: "shop", Create: true, Preview: preview, Spec: fsm.DefaultSpec(), Nodes: []string{"n1"},
		Source: fsm.Source{Type: fsm.SourceUpload, Digest: digestOf([]byte(id(n))), Size: 10, Format: "tar"}})
	s.must(fsm.DeploymentStart{ID: id(n), Builder: "n2", Targets: []string{"n1"}})
	key := fsm.StepKey{Deployment: id(n), Phase: fsm.PhasePullingSource, Attempt: 1, Node: "n2"}
	s.must(fsm.StepReport{StepKey: key})
	key.Phase = fsm.PhaseBuilding
	s.must(fsm.StepReport{StepKey: key, Services: services})
	for _, c := range s.f.State().Workloads(s.get(n)) {
		if c.Status == fsm.StatusRunning {
			s.must(fsm.DeploymentAssign{ID: c.ID, Phase: c.Phase, Builder: "n1", Targets: []string{"n1"}})
		}
	}
}

// stopped returns the services whose containers were stopped, in order, and forgets them.
func (s *stage) stopped(names map[string]string) (services []string) {
	s.disk.set(func() {
		for _, stop := range s.disk.stops {
			deployment, _, _ := strings.Cut(strings.TrimPrefix(stop, "shop/"), " ")
			services = append(services, names[deployment])
		}
		s.disk.stops = nil
	})
	return services
}

func childNames(parents int, services ...string) map[string]string {
	names := map[string]string{}
	for n := 1; n <= parents; n++ {
		for _, service := range services {
			names[fsm.ChildID(id(n), service)] = fmt.Sprint(service, n)
		}
	}
	return names
}

func TestServicesThatShareAVolumeAreReplacedSeparately(t *testing.T) {
	atLevel8(t, func(s *stage) {
		names := childNames(2, "db", "web", "migrate")
		for n := 1; n <= 2; n++ {
			s.compose(n, false, s.service("db", 9, nil, withVolume), s.service("migrate", n, []string{"db"}, withVolume),
				s.service("web", n, []string{"migrate"}, withVolume))
			s.finishTask(fsm.ChildID(id(n), "migrate"), "")
			s.want(n, fsm.StatusActive)
		}
		if got := s.stopped(names); !slices.Equal(got, []string{"migrate1", "web1", "migrate2"}) {
			t.Errorf("stopped %v", got)
		}
		s.wantTasks("#1 migrate 0", "#2 migrate 0")
		s.stop()
		s.disk.set(func() { clear(s.disk.containers) })
		s.start()
		pass(time.Second)
		if got := strings.Fields(s.running()); len(got) != 2 || !slices.Contains(got, "shop/"+fsm.ChildID(id(1), "db")) {
			t.Errorf("after a reboot these run: %v", got)
		}
		if r, err := s.agent.Inventory(s.t.Context(), inventory.Query{Projects: []string{"shop"}}); err != nil || len(r.Holdings) != 2 {
			t.Errorf("inventory: %+v, %v", r.Holdings, err)
		}
	})
}

func TestServicesStopInReverseDependencyOrder(t *testing.T) {
	atLevel8(t, func(s *stage) {
		names := childNames(2, "api", "proxy", "cache")
		deploy := func(n int) {
			s.compose(n, false, s.service("cache", n, nil), s.service("api", n, []string{"cache"}), s.service("proxy", n, []string{"api"}))
			s.want(n, fsm.StatusActive)
		}
		deploy(1)
		s.disk.set(func() { s.disk.busy = map[string]time.Time{fsm.ChildID(id(1), "proxy"): time.Now().Add(time.Minute)} })
		deploy(2)
		pass(2 * time.Minute)
		if got := s.stopped(names); !slices.Equal(got, []string{"proxy1", "api1", "cache1"}) {
			t.Errorf("a redeploy stopped %v", got)
		}
		s.must(fsm.ProjectDelete{Name: "shop"})
		if got := s.stopped(names); !slices.Equal(got, []string{"proxy2", "api2", "cache2"}) {
			t.Errorf("a deletion stopped %v", got)
		}
	})
}

func TestADeletedDatabaseWaitsForItsDependentsOnOtherNodes(t *testing.T) {
	for name, end := range map[string]func(s *stage){
		"they stop": func(s *stage) {
			s.must(fsm.NetworkRelease{Node: "n2", Endpoints: s.f.State().Network().Nodes["n2"].Endpoints})
		},
		"their node is away": func(s *stage) { s.must(fsm.NodeStatus{ID: "n2", State: fsm.NodeAway}) },
		"they hang":          func(*stage) { pass(2 * time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			atLevel8(t, func(s *stage) {
				private := func(spec *fsm.Spec) { spec.Network.Private = true }
				s.compose(1, false, s.service("db", 1, nil, private), s.service("web", 1, []string{"db"}, private))
				s.want(1, fsm.StatusActive)
				identity := fsm.NetworkIdentity{PublicKey: strings.Repeat("A", 43) + "=", Bridge: "n2", MTU: fsm.MaxNetworkMTU}
				s.mustAtOnce(fsm.NodeStatus{ID: "n2", State: fsm.NodeReady}, fsm.NetworkPoolChoose{Pool: "10.210.0.0/16"},
					fsm.NetworkJoin{Node: "n2", Identity: identity}, fsm.NetworkAttach{Node: "n2", Deployment: fsm.ChildID(id(1), "web")})
				s.must(fsm.ProjectDelete{Name: "shop"})
				pass(10 * time.Second)
				if got, want := s.running(), "shop/"+fsm.ChildID(id(1), "db"); got != want {
					t.Errorf("%q runs, want %s", got, want)
				}
				end(s)
				s.wantRunning()
			})
		})
	}
}

func TestADatabaseWaitsForServicesThatDependOnItsMigration(t *testing.T) {
	atLevel8(t, func(s *stage) {
		for n := 1; n <= 2; n++ {
			migrate := s.service("migrate", n, []string{"db"})
			migrate.OneShot = true
			s.compose(n, false, s.service("db", n, nil), migrate, s.service("app", n, []string{"migrate"}))
			s.finishTask(fsm.ChildID(id(n), "migrate"), "")
			s.disk.set(func() { s.disk.busy = map[string]time.Time{fsm.ChildID(id(1), "app"): time.Now().Add(3 * time.Minute)} })
			pass(time.Minute)
			s.want(n, fsm.StatusActive)
		}
		pass(10 * time.Minute)
		if got := slices.DeleteFunc(s.stopped(childNames(2, "app", "db")), func(name string) bool { return name == "" }); !slices.Equal(got, []string{"app1", "db1"}) {
			t.Errorf("a redeploy stopped %v", got)
		}
	})
}

// Before the switch a new database already has the live data, and a new worker takes jobs.
func TestServicesOfAFailedDeploymentStopGracefully(t *testing.T) {
	atLevel8(t, func(s *stage) {
		s.compose(1, false, s.service("db", 1, nil, withVolume))
		s.compose(2, false, s.service("db", 2, nil, withVolume), s.service("worker", 2, nil), s.service("migrate", 2, []string{"db", "worker"}))
		s.must(fsm.DeploymentCancel{ID: id(2)})
		pass(time.Minute)
		for _, service := range []string{"db", "worker"} {
			if want := "shop/" + fsm.ChildID(id(2), service) + " 10s"; !slices.Contains(s.disk.stops, want) {
				t.Errorf("%s was not given its grace period: %v", service, s.disk.stops)
			}
		}
	})
}

func TestServicesOfAFailedDeploymentStopInReverseDependencyOrder(t *testing.T) {
	atLevel8(t, func(s *stage) {
		s.compose(1, false, s.service("db", 1, nil, withVolume), s.service("api", 1, []string{"db"}), s.service("worker", 1, []string{"api"}),
			s.service("migrate", 1, []string{"worker"}))
		s.disk.failing("Containers.StopContainer", 4, errs.New(errs.DockerTimeout, "no response"))
		s.must(fsm.DeploymentCancel{ID: id(1)})
		pass(15 * time.Second)
		if got := s.stopped(childNames(1, "db", "api", "worker", "migrate")); !slices.Equal(got, []string{"migrate1", "worker1", "api1", "db1"}) {
			t.Errorf("the cleanup stopped %v", got)
		}
	})
}

func TestServicesOfAFailedDeploymentStopDuringALongStep(t *testing.T) {
	atLevel8(t, func(s *stage) {
		s.compose(1, false, s.service("db", 1, nil, withVolume), s.service("api", 1, []string{"db"}), s.service("migrate", 1, []string{"api"}))
		defer s.hold("shop")()
		s.must(fsm.DeploymentCancel{ID: id(1)})
		pass(5 * time.Minute)
		if got := s.stopped(childNames(1, "db", "api", "migrate")); !slices.Equal(got, []string{"migrate1", "api1", "db1"}) {
			t.Errorf("the cleanup stopped %v", got)
		}
	})
}

func TestPreviewVolumesAreRemovedWithThePreview(t *testing.T) {
	atLevel8(t, func(s *stage) {
		s.compose(1, false, s.service("db", 1, nil, withVolume))
		s.compose(2, true, s.service("db", 1, nil, withVolume), s.service("web", 1, nil, withVolume))
		s.want(2, fsm.StatusPreview)
		if len(s.disk.volumes) != 2 || len(s.disk.stops) > 0 {
			t.Fatalf("volumes %v, stopped %v", s.disk.volumes, s.disk.stops)
		}
		s.must(fsm.DeploymentCollect{ID: id(2)})
		pass(time.Minute)
		if len(s.disk.volumes) != 1 || s.disk.volumes[0].Name != "data" {
			t.Errorf("volumes %v", s.disk.volumes)
		}
	})
}

func TestFaultAtEveryPointOfTasks(t *testing.T) {
	for _, name := range []string{"agent.task.report.before", "agent.task.report.after", "agent.task.started", "agent.task.finished",
		"agent.task.stop.before", "agent.task.stop.after"} {
		failAt(t, name, func(s *stage) {
			s.must(fsm.ClusterLevel{Level: fsm.Level8})
			s.run(1, withRelease(1))
			if s.get(1).Step(fsm.PhaseCopyingFiles, "n1").State == fsm.StepFailed {
				s.retry(1)
			}
			s.finishTask(id(1), "")
			s.through(1)
			s.run(2, withRelease(1))
			s.must(fsm.DeploymentCancel{ID: id(2)})
			pass(time.Minute)
			s.wantTasks("#1  0", "#2  0")
			s.wantRunning(1)
			if s.get(2).Tasks.Node != "" {
				s.t.Error("the task lock was not released")
			}
		})
	}
}

func TestFaultWhileServicesAreDeclared(t *testing.T) {
	for _, name := range []string{"agent.declare.before", "agent.declare.after"} {
		failAt(t, name, func(s *stage) {
			s.must(fsm.ClusterLevel{Level: fsm.Level8})
			services := []fsm.Service{s.service("web", 1, nil)}
			s.disk.set(func() {
				s.disk.found = Inspection{Declare: func(context.Context, map[string]string, Secrets, func(context.Context, io.Reader) (fsm.Held, error)) (Declaration, error) {
					return Declaration{Services: services}, nil
				}}
			})
			s.deploy(1, "shop")
			s.through(1)
			if got := s.running(); got != "shop/"+fsm.ChildID(id(1), "web") {
				s.t.Errorf("running: %s", got)
			}
		})
	}
}
