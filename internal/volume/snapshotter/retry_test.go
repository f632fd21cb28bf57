package snapshotter

import (
	"context"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/engine"
	"kontiki/internal/volume"
)

// retryNode is n1, on which the recoveries of the projects "db" and "blog" have failed once. It is also the engine and the stage.
type retryNode struct {
	sharedEngine
	mu     sync.Mutex
	events []string
}

func (n *retryNode) record(event string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.events = append(n.events, event)
}

func (n *retryNode) OpenStage(context.Context, engine.Stage) (engine.StageWriter, error) {
	return n, nil
}

func (*retryNode) RemoveVolumes(context.Context, string, func(engine.Volume) bool) error { return nil }

func (*retryNode) Write(_ context.Context, _ string, source volume.Source) error {
	write, _ := source("")
	return write(io.Discard)
}

func (n *retryNode) DiscardStage(_ context.Context, s engine.Stage) error {
	<-time.After(time.Second)
	n.record("discard " + s.Project)
	return nil
}

func TestRetriedRecoveriesAreStagedOneAtATime(t *testing.T) {
	for name, c := range map[string]struct {
		progress bool // whether db writes data during the hour that it takes
		err      error
		want     string
	}{
		"slow":    {true, nil, "db, end of db, blog"},
		"failing": {true, errs.New(errs.DiskFull, "full"), "db, end of db, discard db, blog"},
		"hanging": {false, nil, "db, blog, end of db"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m, log := newHolder(t)
				n := new(retryNode)
				m.Engine = n
				m.ExportBackup = func(_ context.Context, data fsm.KeptVolumes, _ []string, w io.Writer) error {
					if data.Size == 2 {
						n.record("blog")
						return nil
					}
					n.record("db")
					defer n.record("end of db")
					for range 60 {
						if <-time.After(time.Minute); c.progress {
							_, _ = w.Write([]byte{0})
						}
					}
					return c.err
				}
				spec := fsm.DefaultSpec()
				spec.Container.Volumes = []fsm.Volume{{Name: "data", Path: "/data"}}
				log.DeployImage(t, "blog", "n1", spec)
				log.Must(t, fsm.ClusterLevel{Level: fsm.Level9})
				var wg sync.WaitGroup
				for i, project := range []string{"db", "blog"} {
					for _, id := range []string{"v1", ""} {
						log.Must(t, fsm.VolumesReport{Project: project, Node: "n1", Volumes: []fsm.FoundVolume{{Name: "data", ID: id}}})
					}
					data := fsm.KeptVolumes{Digest: "sha256:" + strings.Repeat("a", 64), Size: int64(i + 1), Names: []string{"data"}, From: "n1", Holder: "n1"}
					start := fsm.RecoveryStart{ID: fsm.NewID(), Project: project, Volume: "data", Node: "n1"}
					log.Must(t, fsm.VolumeRestore{Project: project, Data: data}, start, fsm.RestoreReport{Project: project, ID: start.ID, Phase: fsm.RestoreVerifying, Error: "full"})
					start.ID = fsm.NewID()
					log.Must(t, start)
					s := log.State()
					wg.Go(func() {
						if err := m.restore(t.Context(), s, s.Project(project)); err != nil {
							t.Error(err)
						}
					})
					synctest.Wait()
				}
				if wg.Wait(); strings.Join(n.events, ", ") != c.want {
					t.Errorf("got %q, want %s", n.events, c.want)
				}
			})
		})
	}
}
