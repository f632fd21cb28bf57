package harness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/internal/mirror/postgrestest"
)

// MirroredCluster is a cluster with a PostgreSQL mirror, users that deploy continuously, and a goroutine that checks
// the mirror.
type MirroredCluster struct {
	*Cluster
	T      *testing.T
	Server *postgrestest.Server
	DB     *postgrestest.Database
	Random *rand.Rand
	Stop   context.CancelFunc
	Over   sync.WaitGroup
	Writes atomic.Int64 // acknowledged writes
	Looks  atomic.Int64 // reads of the mirror
	Lives  atomic.Int64 // mirror generations; a wipe starts a new one
}

// AwaitMirror waits until the mirror catches up with the cluster's current index.
func (c *MirroredCluster) AwaitMirror() {
	c.T.Helper()
	all := c.Client(c.T)
	status, err := all.Status(c.T.Context())
	if err != nil {
		c.T.Fatal(err)
	}
	Await(c.T, fmt.Sprintf("the mirror is at entry %d", status.Applied), 90*time.Second, func() error {
		m, err := all.Mirror(c.T.Context())
		if err == nil && (m.State != api.MirrorStreaming || m.Applied < status.Applied) {
			err = fmt.Errorf("%+v", m)
		}
		return err
	})
}
