package attach_test

import (
	"slices"
	"strings"
	"testing"

	"kontiki/fsm"
)

// redisService returns a Redis that has its data in a volume or a host path.
func (s shop) redisService(name string, hostPath bool, command ...string) fsm.Service {
	redis := service(name)
	redis.Image, redis.Input, redis.Spec.Container.Command = &fsm.Image{Reference: "redis:7"}, "redis "+strings.Join(command, " "), command
	if hostPath {
		s.Must(s.t, fsm.HostRightGrant{Project: "shop", Right: "path:/srv/redis"})
		redis.Spec.Container.Runtime.Mounts = []fsm.Mount{{Type: fsm.MountHost, Source: "/srv/redis", Target: "/data"}}
	} else {
		redis.Spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
	}
	return redis
}

// inspect deploys the services, and calls check for one of them before it starts.
func (s shop) inspect(name string, check func(*fsm.Deployment), services ...fsm.Service) {
	s.t.Helper()
	b, checked := s.createCommand(fsm.DefaultSpec()), false
	s.Must(s.t, b)
	s.Run(s.t, b.ID, "n1", func(w *fsm.Deployment, r *fsm.StepReport) {
		if w.Parent == "" && r.Artifact != nil {
			r.Artifact, r.Services = nil, services
		}
		if w.Service == name && r.Phase == fsm.PhaseCopyingFiles {
			check(w)
			checked = true
		}
	})
	if !checked {
		s.t.Fatalf("service %s did not start: %+v", name, s.State().Deployment(b.ID).Failure)
	}
}

func TestARenamedOrReturningDatabaseIsComparedWithItsLastDeployment(t *testing.T) {
	for _, renamed := range []bool{false, true} {
		for _, appendOnly := range []string{"no", "yes"} {
			s := newShop(t)
			s.deploy(service("web"))
			if s.deploy(service("web"), s.redisService("cache", renamed)); !renamed {
				s.deploy(service("web"))
			}
			s.inspect("redis", func(w *fsm.Deployment) {
				if err := s.State().CheckVolumeChange(w); (err != nil) != (appendOnly == "yes") {
					t.Errorf("renamed: %t, --appendonly %s: %v", renamed, appendOnly, err)
				}
			}, service("web"), s.redisService("redis", renamed, "--appendonly", appendOnly))
		}
	}
}

func TestAReturningDatabaseKeepsTheNodeOfItsHostPath(t *testing.T) {
	s := newShop(t)
	s.deploy(service("web"))
	redis := s.redisService("redis", true)
	s.deploy(service("web"), redis)
	s.deploy(service("web"))
	s.inspect("redis", func(w *fsm.Deployment) {
		if nodes := s.State().UnmanagedDataNodes(w); !slices.Equal(nodes, []string{"n1"}) {
			t.Errorf("the data is on %v", nodes)
		}
	}, service("web"), redis)
}

func TestAServiceThatHasRunOnAnyNodeDoesNotReturnToAnEarlierOne(t *testing.T) {
	for _, removed := range []bool{false, true} {
		s := newShop(t)
		s.deploy(service("web"))
		pinned := s.redisService("redis", true)
		free := pinned
		free.Input, free.Spec.Container.Overlap = "overlap", true
		s.deploy(service("web"), pinned)
		if s.deploy(service("web"), free); removed {
			s.deploy(service("web"))
		}
		s.inspect("redis", func(w *fsm.Deployment) {
			if nodes := s.State().UnmanagedDataNodes(w); nodes != nil {
				t.Errorf("removed: %t: the service must run on %v", removed, nodes)
			}
		}, service("web"), pinned)
	}
}

func TestAFailedChangeOfTheCLibraryRequiresAReindex(t *testing.T) {
	s := newShop(t)
	s.deploy(service("web"), postgresService("postgres:17-bookworm"))
	s.requireFailed(s.tryDeploy(service("web"), postgresService("postgres:17-alpine")), "accept-change")
	s.acceptChange()
	s.inspect("pg", func(w *fsm.Deployment) {
		if text := s.State().ConversionWarning(w); !strings.Contains(text, "REINDEX") {
			t.Errorf("a failure would report %q", text)
		}
	}, service("web"), postgresService("postgres:17-alpine"))
}
