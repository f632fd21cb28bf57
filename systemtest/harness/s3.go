package harness

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"kontiki/fsm"
)

// StoreSnapshotsInS3 starts an S3 server that listens on ip, configures the cluster to use it, and returns a function
// that lists its objects. The observers see each request.
func (c *Cluster) StoreSnapshotsInS3(t *testing.T, ip string, observers ...func(*http.Request)) (list func() []string) {
	t.Helper()
	backend := s3mem.New()
	if err := backend.CreateBucket("bucket"); err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", ip+":0")
	if err != nil {
		t.Fatal(err)
	}
	s3 := gofakes3.New(backend).Server()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for _, observe := range observers {
			observe(r)
		}
		s3.ServeHTTP(w, r)
	}))
	server.Listener.Close()
	server.Listener = listener
	server.Start()
	t.Cleanup(server.Close)
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("secret key"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.AsDeveloper(t, "credential", "set", "s3", "--kind", "s3", "--host", listener.Addr().String(), "--username", "access", "--secret-file", secret)
	c.CLI(t, c.Nodes[0], "settings", "set", "backup_credential=s3", "backup_endpoint="+server.URL, "snapshots_to=s3://bucket/snapshots")
	return func() (keys []string) {
		all, err := backend.ListBucket("bucket", &gofakes3.Prefix{}, gofakes3.ListBucketPage{})
		if err != nil {
			t.Fatal(err)
		}
		for _, o := range all.Contents {
			keys = append(keys, o.Key)
		}
		return keys
	}
}

// AwaitS3 waits until the project's newest snapshot is in S3, and returns it.
func (c *Cluster) AwaitS3(t *testing.T, project string) (newest fsm.VolumeSnapshot) {
	t.Helper()
	Await(t, "the newest snapshot of "+project+" is in S3", 2*time.Minute, func() error {
		all, err := c.Client(t).Snapshots(t.Context(), project)
		if err != nil {
			return err
		}
		if newest = all.Items[len(all.Items)-1]; newest.S3 == "" {
			return fmt.Errorf("the snapshots are %+v", all.Items)
		}
		return nil
	})
	return newest
}
