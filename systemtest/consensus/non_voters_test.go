package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

func TestAClusterWithNonVoters(t *testing.T) {
	c := harness.StartCluster(t, 8, harness.Options{Settings: harness.SlowNodeAway})
	status, err := c.Client(t).Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var spare []*harness.Node
	for _, p := range status.Peers {
		if p.Role == api.RoleLearner {
			spare = append(spare, c.Node(p.ID))
		}
	}
	write := func(through *harness.Node, name string) {
		t.Helper()
		if _, err := c.Client(t, through).CreateProject(t.Context(), api.ProjectCreate{Name: name}); err != nil {
			t.Fatal(err)
		}
	}

	t.Log("every node fetches a large site")
	d := c.AwaitStatus(t, c.DeployUpload(t, "site", harness.SiteWith(t, "v1", 2<<20), api.Deploy{}), fsm.StatusActive)
	if len(d.Instances) != len(c.Nodes) {
		t.Errorf("the site runs on %d nodes", len(d.Instances))
	}
	c.AwaitServing(t, harness.Host("site"), "/", "v1")

	t.Log("an administrator gets the profiles of another node")
	for _, kind := range api.ProfileKinds {
		if profile, err := c.Client(t, spare[0]).Profile(t.Context(), spare[1].Name, kind, time.Second); !bytes.HasPrefix(profile, []byte{0x1f, 0x8b}) {
			t.Errorf("the %s profile is not gzip data: %v", kind, err)
		}
	}

	t.Log("a non-voter follows a new leader")
	leader := c.Leader(t)
	leader.Kill(t)
	write(spare[0], "after-the-leader")
	leader.Start(t)

	t.Log("all nodes restart, and a non-voter has a new address")
	for _, n := range c.Nodes {
		n.Kill(t)
	}
	spare[1].ClusterAddr = harness.FreePorts(t).ClusterAddr
	spare[1].Env = append(spare[1].Env, "KONTIKI_CLUSTER_ADDR="+spare[1].ClusterAddr)
	for _, n := range c.Nodes {
		n.Start(t)
	}
	c.AwaitReady(t, c.Nodes...)
	write(spare[1], "after-the-restart")
	c.AwaitMembers(t)
	c.AwaitEqual(t)

	t.Log("a non-voter that was down learns of its removal")
	spare[2].Kill(t)
	c.SetNodeTimeouts(t, "2s", "5m")
	c.AwaitState(t, spare[2], fsm.NodeAway)
	rest := c.Client(t, c.Others(spare[2])...)
	if err := rest.RemovePeer(t.Context(), spare[2].Name); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "the node is removed", 20*time.Second, func() error {
		s, err := rest.Status(t.Context())
		if slices.ContainsFunc(s.Peers, func(p api.Peer) bool { return p.ID == spare[2].Name }) {
			err = errors.Join(err, fmt.Errorf("the peers are %+v", s.Peers))
		}
		return err
	})
	spare[2].Start(t)
	if state := spare[2].AwaitEnd(t, time.Minute); state.Success() || !strings.Contains(spare[2].LastLines(10), "removed") {
		t.Errorf("it ended with %s:\n%s", state, spare[2].LastLines(10))
	}
}
