package reconcile

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"kontiki/fsm"
)

// appVerbs returns the script verbs for engines, images, repositories and rollbacks.
func (s *script) appVerbs() map[string]func(args []string) error {
	w := s.w
	return map[string]func(args []string) error{
		"engine": func(a []string) error { // engine docker|embedded <node>…
			for _, n := range a[1:] {
				if err := w.engine(n, a[0]); err != nil {
					return err
				}
			}
			return nil
		},
		// image|git <deployment> <project> <replicas or auto> [exclusive|shared] [preview] [failover] [window=<duration>]
		"image": func(a []string) error { return s.queueApp(fsm.SourceImage, a) },
		"git":   func(a []string) error { return s.queueApp(fsm.SourceGit, a) },
		// dockerfile <deployment>: its source turns out to have a Dockerfile
		"dockerfile": func(a []string) error { w.images[a[0]] = true; return nil },
		"redeploy": func(a []string) error { // redeploy <deployment> <earlier one>: the same source, as for new variables
			old := w.f.State().Deployment(w.id(a[1]))
			b := w.creation(a[0], old.Project, old.Spec.Replicas)
			b.Source, b.Nodes = old.Source, []string{"n1"}
			return w.try(b)
		},
		"rollback": func(a []string) error { // rollback <deployment> <project> <target>
			return w.try(fsm.DeploymentRollback{ID: w.id(a[0]), Project: a[1], Target: w.id(a[2])})
		},
		"web": func([]string) error { // web: later deployments are stateless web services, which can fail over
			w.web = true
			return w.try(fsm.ClusterLevel{Level: fsm.Level8})
		},
		"live": func(a []string) error { // live <deployment> <time since it went live>
			d, err := time.ParseDuration(a[1])
			s.o.Now = w.deployment(a[0]).EndedAt() + fsm.Time(d.Milliseconds())
			return err
		},
		"collect": func(a []string) error { return w.try(fsm.DeploymentCollect{ID: w.id(a[0]), Reason: "told"}) },
		"want":    func(a []string) error { return w.try(fsm.ReleaseWanted{ID: w.id(a[0])}) },
		"ondemand": func(a []string) error { // ondemand off
			settings := w.f.State().Settings()
			settings.OnDemand = a[0]
			return w.try(fsm.SettingsPut{From: w.f.State().Cluster().ModifyIndex, Settings: settings})
		},
		"unwanted": func(a []string) error { // unwanted <deployment> <time since the last request>
			d, err := time.ParseDuration(a[1])
			if s.o.SinceRequest == nil {
				s.o.SinceRequest = map[string]time.Duration{}
			}
			s.o.SinceRequest[w.id(a[0])] = d
			return err
		},
		"cancel": func(a []string) error { return w.try(fsm.DeploymentCancel{ID: w.id(a[0])}) },
		"mended": func(a []string) error { // mended <node>: it completes its repairs
			for r := range w.f.State().PendingRepairs(a[0]) {
				report := fsm.RepairReport{ID: r.ID, Node: a[0], Attempt: r.Attempt}
				if r.Kind == fsm.RepairPlace {
					report.Instance.Node = a[0]
				}
				if err := w.try(report); err != nil {
					return err
				}
			}
			return nil
		},
		"failed": func(a []string) error { // failed <node> <times>: its repairs fail that many times
			times, err := strconv.Atoi(a[1])
			for range times {
				for r := range w.f.State().PendingRepairs(a[0]) {
					err = errors.Join(err, w.try(fsm.RepairReport{ID: r.ID, Node: a[0], Attempt: r.Attempt, Failed: true, Message: "no room"}))
				}
			}
			return err
		},
		"failing": func(a []string) error { // failing <deployment> <words>…
			if s.o.Failing == nil {
				s.o.Failing = map[string]string{}
			}
			s.o.Failing[w.id(a[0])] = strings.Join(a[1:], " ")
			return nil
		},
		"lease": func(a []string) error { // lease <node> <project> <node with a copy of its snapshot> <time since the renewal>
			silent, err := time.ParseDuration(a[3])
			s.o.LeaseSilent = map[string]time.Duration{a[0]: silent}
			if err := errors.Join(err, w.try(fsm.SnapshotCreate{Project: a[1]})); err != nil {
				return err
			}
			ref := w.f.State().VolumeSnapshot(a[1], 1).Ref()
			return errors.Join(w.try(fsm.SnapshotReport{Ref: ref, Root: "sha256:" + strings.Repeat("a", 64)}), w.try(fsm.SnapshotCopy{Ref: ref, Node: a[2]}),
				w.try(fsm.LeaseRenew{Node: a[0], Projects: w.f.State().WantedLeases(a[0])}))
		},
		"failover": func(a []string) error { // failover <project> <from> <to>: an automatic failover has started
			return w.try(fsm.FailoverStart{ID: fsm.NewID(), Project: a[0], From: a[1], To: a[2], Expired: w.f.State().Lease(a[1]).RenewIndex})
		},
		"renew": func(a []string) error { // renew <node>: the node renews its lease
			s.o.LeaseSilent = nil
			return w.try(fsm.LeaseRenew{Node: a[0], Projects: w.f.State().WantedLeases(a[0]), Seen: w.f.State().Lease(a[0]).ModifyIndex})
		},
		"snapshot": func(a []string) error { // snapshot <project>: a snapshot is pending
			return w.try(fsm.SnapshotCreate{Project: a[0]})
		},
		"copied": func(a []string) error { // copied <project> <node>: the node has stored the project's first snapshot
			return w.try(fsm.SnapshotCopy{Ref: w.f.State().VolumeSnapshot(a[0], 1).Ref(), Node: a[1]})
		},
		"unsent": func(a []string) error { // unsent <project> <node>: the node reports WAL that no destination has
			return errors.Join(w.try(fsm.ClusterLevel{Level: fsm.Level9}), w.try(fsm.ArchiveStatus{Project: a[0], Problem: fsm.ArchiveProblem{Node: a[1], Unsent: true}}))
		},
		"trial": func(a []string) error { // trial <deployment>: its rollback window is open
			s.o.InWindow = map[string]bool{w.id(a[0]): true}
			return nil
		},
	}
}

func (w *world) engine(node, engine string) error {
	return w.try(fsm.NodeUpdate{ID: node, APIAddr: node, IngressAddr: node, Engine: engine, Incarnation: node})
}

func (s *script) queueApp(kind fsm.SourceType, a []string) error {
	replicas := fsm.ReplicasAuto
	if a[2] != "auto" {
		var err error
		if replicas, err = fsm.ParseReplicas(a[2]); err != nil {
			return err
		}
	}
	b := s.w.app(kind, a[0], a[1], replicas)
	for _, word := range a[3:] {
		switch name, value, _ := strings.Cut(word, "="); name {
		case "exclusive", "shared": // it has an exclusive or a shared volume
			b.Spec.Container.Volumes, b.Spec.Container.Overlap = []fsm.Volume{{Name: "data", Path: "/data"}}, name == "shared"
		case "failover":
			b.Spec.Snapshots.Every, b.Spec.Failover.MaxLoss = 60_000, 3_600_000
		case "preview":
			b.Preview = true
		case "window":
			d, err := time.ParseDuration(value)
			if err != nil {
				return err
			}
			b.Spec.RollbackWindow = fsm.Millis(d.Milliseconds())
		default:
			return fmt.Errorf("no word %q", word)
		}
	}
	return s.w.try(b)
}

// app returns the command that queues a deployment of an image or a repository.
func (w *world) app(kind fsm.SourceType, name, project string, replicas fsm.Replicas) fsm.DeploymentCreate {
	b := w.creation(name, project, replicas)
	if b.Source.Type = kind; kind == fsm.SourceGit {
		b.Source.Git = &fsm.Git{URL: "https://git.example.org/team/app.git", Ref: "main"}
	} else {
		b.Source.Image = &fsm.Image{Reference: "docker.io/library/app:1"}
	}
	return b
}

// checkCollect checks the invariants for every deployment that retention removes.
func checkCollect(t failer, s *fsm.State, c fsm.DeploymentCollect) {
	t.Helper()
	d := s.Deployment(c.ID)
	if d == nil || d.Collected || d.Status != fsm.StatusSuperseded && d.Status != fsm.StatusPreview {
		t.Fatalf("%+v takes %+v", c, d)
	}
	newer := 0
	for other := range s.DeploymentsOf(d.Project, 0) {
		worked := other.Status == d.Status || d.Status == fsm.StatusSuperseded && other.Status == fsm.StatusActive
		if other.Number > d.Number && worked && !other.Collected {
			newer++
		}
		if other.RollbackOf == d.ID && (!other.Status.Terminal() || other.Status == fsm.StatusActive) {
			t.Fatalf("%+v takes what %s is a rollback to", c, other.ID)
		}
	}
	if newer < s.Settings().Keep {
		t.Fatalf("%+v takes one of the newest %d", c, newer)
	}
}
