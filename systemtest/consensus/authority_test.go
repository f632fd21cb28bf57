package consensus

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/pki"
	"kontiki/systemtest/harness"
)

// certificateLife is the lifetime of all certificates in this test. A new CA is created after two thirds of it and
// activated after nine tenths.
const certificateLife = time.Minute

// The cluster keeps working when its CA expires after one minute. No user request fails, a client that pins the first
// CA's fingerprint keeps working, and a node that was down when the new CA was created receives it.
func TestSystemClusterSurvivesCAExpiry(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{Env: func(*harness.Node) []string {
		return []string{"KONTIKI_TEST_CERTIFICATE_LIFETIME=" + certificateLife.String()}
	}})
	down := c.Others(c.Leader(t))[0]
	through := c.Others(down)
	authority := func() api.Authority {
		now, err := c.Client(t, through...).Authority(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return now
	}
	first := authority()
	c.AwaitStatus(t, c.DeployUpload(t, "site", harness.Site(t, "first"), api.Deploy{}), fsm.StatusActive)
	users := startBalancedUsers(t, c, "site", "first", 2)
	answers := askByFingerprint(t, through, c.Token, first.Fingerprint)

	down.Stop(t)
	harness.Await(t, "the next authority to be made", 2*certificateLife, func() error {
		if now := authority(); now.Next == "" {
			return errors.New("there is none")
		}
		return nil
	})
	down.Start(t)
	c.AwaitReady(t, down)
	harness.Await(t, "the first authority to be over", 2*certificateLife, func() error {
		now := authority()
		if now.Fingerprint == first.Fingerprint || time.Now().Before(first.Until.Std()) {
			return errors.New("it is in use")
		}
		for _, n := range now.Nodes {
			if n.Authority != now.Fingerprint {
				return fmt.Errorf("node %s has a certificate of %s", n.ID, n.Authority)
			}
		}
		return nil
	})
	c.AwaitMembers(t)
	users.stop(t)
	if n := answers(); n == 0 {
		t.Error("nobody has asked by the first fingerprint")
	}
	c.AwaitEqual(t)
}

// askByFingerprint sends HTTPS requests to the nodes until stop is called, which returns the request count. Every
// request must succeed.
func askByFingerprint(t *testing.T, nodes []*harness.Node, token, fingerprint string) (stop func() int64) {
	t.Helper()
	cfg := client.Config{Token: token, TLS: pki.PinnedTLS(fingerprint, errs.New(errs.IdentityMismatch, "it is another cluster"))}
	for _, n := range nodes {
		cfg.Addresses = append(cfg.Addresses, "https://"+n.APIAddr)
	}
	var asked atomic.Int64
	quit, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
			case <-quit:
				return
			}
			one, err := client.New(cfg) // a new connection each time
			if err == nil {
				_, err = one.Projects(t.Context(), client.List{})
				one.Close()
			}
			if err != nil {
				t.Errorf("after %d answers: %v", asked.Load(), err)
				return
			}
			asked.Add(1)
		}
	}()
	return func() int64 {
		close(quit)
		<-ended
		return asked.Load()
	}
}
