package node

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/secret/secrettest"
)

// group starts a cluster in which all nodes are voters.
func group(t *testing.T, count int) []*started {
	t.Helper()
	return groupOf(t, count, func(*Config) {})
}

// groupOf is like group, with a modified configuration.
func groupOf(t *testing.T, count int, change func(*Config)) []*started {
	t.Helper()
	cfg, created := initNode(t, "n1")
	change(&cfg)
	nodes := []*started{start(t, cfg)}
	c := dial(t, created.Token, nodes[0])
	for i := 2; i <= count; i++ {
		nodes = append(nodes, joinAs(t, c, nodes[0], fmt.Sprintf("n%d", i), change))
	}
	await(t, "all to vote", func() error {
		for _, n := range nodes {
			if n.voters() != count {
				return fmt.Errorf("%s knows %d voters", n.ID(), n.voters())
			}
		}
		return nil
	})
	return nodes
}

// propose commits through the node.
func (s *started) propose(t *testing.T, bodies ...fsm.Body) {
	t.Helper()
	for _, b := range bodies {
		if _, err := s.cluster.Propose(t.Context(), fsm.NewCommand(b, "root")); err != nil {
			t.Fatalf("%s: %v", b.Kind(), err)
		}
	}
}

func TestANodeThatJoinsHasTheKeys(t *testing.T) {
	t.Parallel()
	cfg, created := initNode(t, "n1")
	n1 := start(t, cfg)
	n1.propose(t, fsm.ProjectCreate{Name: "p"})
	if _, err := n1.secrets.Rotate(t.Context(), n1.commitAsRoot); err != nil {
		t.Fatal(err)
	}
	ids := n1.keys.IDs()
	if len(ids) != 2 || !slices.Contains(ids, n1.fsm.State().Cluster().SecretKey) {
		t.Fatalf("%v", ids)
	}
	n2 := join(t, dial(t, created.Token, n1), n1, "n2")
	if got := n2.keys.IDs(); !slices.Equal(got, ids) {
		t.Errorf("n2 has the keys %v, n1 %v", got, ids)
	}
}

func TestMissingKeyIsFetchedFromPeers(t *testing.T) {
	t.Parallel()
	nodes := group(t, 2)
	n1, n2 := nodes[0], nodes[1]
	sealed, err := n2.secrets.SealSecret(t.Context(), "hook/p", "value")
	if err != nil {
		t.Fatal(err)
	}
	key, err := n2.keys.Key(sealed.Key)
	if err != nil {
		t.Fatal(err)
	}
	for _, lacking := range nodes {
		if err := lacking.keys.Drop(sealed.Key); err != nil {
			t.Fatal(err)
		}
		if got, err := lacking.secrets.OpenSecret(t.Context(), "hook/p", sealed); err != nil || got != "value" {
			t.Fatalf("%s: %q %v", lacking.ID(), got, err)
		}
	}
	for _, n := range nodes {
		if err := n.keys.Drop(sealed.Key); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := n1.secrets.SealEnv(t.Context(), map[string]string{"A": "a"}); errs.CodeOf(err) != errs.KeyMissing || !errs.Transient(err) {
		t.Errorf("a key that no node has: %v", err)
	}
	if err := n2.keys.Add(sealed.Key, key); err != nil {
		t.Fatal(err)
	}
	if _, err := n1.secrets.SealEnv(t.Context(), map[string]string{"A": "a"}); err != nil {
		t.Errorf("a key that is available again: %v", err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n1.keys.Drop(sealed.Key); err != nil {
		t.Fatal(err)
	}
	if _, err := n1.secrets.OpenSecret(ended, "hook/p", sealed); err == nil {
		t.Error("a cancelled request succeeded")
	}
}

// A node that is down during a key rotation fetches the new key soon after it starts, without needing it first. Every
// node can decrypt the planted secrets, and all states are equal.
func TestSystemRotationWithANodeDown(t *testing.T) {
	t.Parallel()
	nodes := group(t, 3)
	n1, n2, n3 := nodes[0], nodes[1], nodes[2]
	somewhere := secrettest.Planted{Env: "value of env", Credential: "value of credential", Hook: "value of hook"}
	secrettest.Plant(t, n2.secrets, somewhere, func(b ...fsm.Body) { n2.propose(t, b...) })
	if err := n3.stop(); err != nil {
		t.Fatal(err)
	}
	r, err := n2.secrets.Rotate(t.Context(), n2.commitAsRoot)
	if err != nil || r.Resealed != 4 {
		t.Fatalf("%+v %v", r, err)
	}
	if !n1.keys.Has(r.Key) || n3.keys.Has(r.Key) {
		t.Fatal("the key is not where it should be")
	}
	n3 = start(t, n3.cfg)
	await(t, "n3 to have the new key", func() error {
		if !n3.keys.Has(r.Key) {
			return errs.New(errs.KeyMissing, "not yet")
		}
		return nil
	})
	for _, n := range []*started{n1, n2, n3} {
		await(t, "the state to be there", func() error { return n.catchUp(t.Context()) })
		if keys := secrettest.Check(t, n.secrets, n.fsm.State(), somewhere); !slices.Equal(keys, []string{r.Key}) {
			t.Errorf("on %s sealed with %v, not %s", n.ID(), keys, r.Key)
		}
	}
}

func TestRotationNeedsAMajority(t *testing.T) {
	t.Parallel()
	nodes := group(t, 3)
	n1 := nodes[0]
	before := n1.fsm.State().Cluster().SecretKey
	for _, n := range nodes[1:] {
		if err := n.stop(); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if _, err := n1.secrets.Rotate(ctx, n1.commitAsRoot); errs.CodeOf(err) != errs.Unavailable || errs.From(err).Hint == "" {
		t.Fatal(err)
	}
	if n1.fsm.State().Cluster().SecretKey != before {
		t.Error("the key has changed")
	}
}

// A removed node cannot fetch a key, even though its certificate is valid for years.
func TestSystemRemovedNodeCannotFetchKeys(t *testing.T) {
	t.Parallel()
	nodes := group(t, 3)
	n1, n2 := nodes[0], nodes[1]
	url := "https://" + n1.port.Addr() + "/keys/" + n1.fsm.State().Cluster().SecretKey
	ask := func() (int, error) {
		c := http.Client{Transport: &http.Transport{TLSClientConfig: n2.bundle().ClientTLS("n1", "http/1.1"), DisableKeepAlives: true}}
		resp, err := c.Get(url)
		if err != nil {
			return 0, err
		}
		return resp.StatusCode, resp.Body.Close()
	}
	if status, err := ask(); status != http.StatusOK {
		t.Fatalf("a member is refused: %d %v", status, err)
	}
	n1.propose(t, fsm.NodeRemove{ID: "n2"})
	await(t, "n2 to have left", func() error {
		if !n1.fsm.State().Removed("n2") {
			return errs.New(errs.Conflict, "not yet")
		}
		return nil
	})
	if status, err := ask(); err != nil || status != http.StatusForbidden {
		t.Errorf("the response to a removed node is %d, %v", status, err)
	}
	if err := n2.stop(); err != nil && errs.CodeOf(err) != errs.RemovedPeer {
		t.Fatal(err)
	}
}

func (s *started) commitAsRoot(ctx context.Context, b fsm.Body) (fsm.Result, error) {
	return s.cluster.Propose(ctx, fsm.NewCommand(b, "root"))
}
