package schedule_test

import (
	"context"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"kontiki/fsm"
	"kontiki/internal/backup/schedule"
	"kontiki/internal/backup/store"
)

// Node n1 stalls while it reads its upload back, and n2 takes over the backup. When n1 learns of that it removes its own upload,
// and the backup that the state lists stays.
func TestAbandonedNodeRemovesOnlyItsOwnUpload(t *testing.T) {
	last, objects, err := takeOver(t, true)
	if err == nil {
		t.Error("the node that was given up has finished")
	}
	if want := map[string]int64{last.Name: last.Size}; !maps.Equal(objects, want) {
		t.Errorf("the bucket has %v, want %v", objects, want)
	}
}

// If n1 finishes before it learns of the takeover, its file stays. The state has the file's name, so retention removes it with the backup.
func TestUploadOfANodeAbandonedTooLateIsRecorded(t *testing.T) {
	last, objects, err := takeOver(t, false)
	if err != nil || len(last.Left) != 1 {
		t.Fatalf("n1 ended with %v, and the state has %+v", err, last)
	}
	if want := map[string]int64{last.Name: last.Size, last.Left[0]: int64(len("by n1"))}; !maps.Equal(objects, want) {
		t.Errorf("the bucket has %v, want %v", objects, want)
	}
}

// takeOver returns the backup that n2 completed, the sizes of the bucket's objects, and the result of n1's upload. If
// noticed is set, n1 learns of the takeover before its read returns.
func takeOver(t *testing.T, noticed bool) (*fsm.Backup, map[string]int64, error) {
	backend := s3mem.New()
	if err := backend.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	s3 := gofakes3.New(backend).Server()
	reading, goOn := make(chan struct{}), make(chan struct{})
	var read atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, ".age") && r.URL.RawQuery == "" && !read.Swap(true) {
			close(reading)
			<-goOn
		}
		s3.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	resume := sync.OnceFunc(func() { close(goOn) })
	defer resume()

	r := newRig(t, func(s *fsm.Settings) { s.BackupEvery = 0 })
	ended := map[string]chan error{"n1": make(chan error, 1), "n2": make(chan error, 1)}
	for node, end := range ended {
		s := schedule.New(schedule.Config{Node: node, Logger: slog.New(slog.DiscardHandler), State: r.State, Changed: r.Changed, Propose: r.Propose, ReadBarrier: func(context.Context) error { return nil },
			Create: func(ctx context.Context, b *fsm.Backup, _ func(int64), final func() error) (schedule.Created, error) {
				at, err := store.Open(store.Destination{To: "s3://backups", Endpoint: server.URL, AccessKey: "key", Secret: "secret"})
				if err != nil {
					return schedule.Created{}, err
				}
				if !noticed {
					ctx = context.WithoutCancel(ctx)
				}
				file, err := at.Put(ctx, b.Name, 0, func(w io.Writer) error {
					if _, err := io.WriteString(w, "by "+node); err != nil {
						return err
					}
					return final()
				})
				end <- err
				return schedule.Created{Size: file.Size, Digest: file.Digest}, err
			}})
		ctx, cancel := context.WithCancel(t.Context())
		var run sync.WaitGroup
		run.Go(func() { s.Run(ctx) })
		t.Cleanup(func() { cancel(); run.Wait() })
	}
	id := fsm.NewID()
	r.Must(t, fsm.BackupOrder{ID: id, At: 1, Node: "n1", Attempt: 1})
	<-reading
	r.Must(t, fsm.BackupOrder{ID: id, Node: "n2", Attempt: 2})
	if err := <-ended["n2"]; err != nil {
		t.Fatal(err)
	}
	r.await(t, "the backup", func(s *fsm.State) bool { return s.LastBackup() != nil })
	if !noticed {
		resume()
	}
	result := <-ended["n1"]
	all, err := backend.ListBucket("backups", &gofakes3.Prefix{}, gofakes3.ListBucketPage{})
	if err != nil {
		t.Fatal(err)
	}
	objects := map[string]int64{}
	for _, o := range all.Contents {
		objects[o.Key] = o.Size
	}
	return r.State().LastBackup(), objects, result
}
