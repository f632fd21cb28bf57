//go:build faults

package deploy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// impactCompose has a service for each outcome of the failure of the node that ${WHERE} selects.
const impactCompose = `services:
  web:
    image: ${IMAGE}
    ports: ["80:8080"]
    deploy: {replicas: 3}
  worker:
    image: ${IMAGE}
    deploy: {replicas: 3}
  pinned:
    image: ${IMAGE}
    deploy: {placement: {constraints: ["node.id ${WHERE}"]}}
  db:
    image: ${IMAGE}
    volumes: ["data:/data"]
    deploy: {placement: {constraints: ["node.id ${WHERE}"]}}
volumes:
  data:
`

// failoverCompose has a database that fails over automatically.
const failoverCompose = `services:
  ledger:
    image: ${IMAGE}
    volumes: ["data:/data"]
    deploy: {placement: {constraints: ["node.id ${WHERE}"]}}
volumes:
  data:
`

// The leader's host loses power. Every service then runs on exactly the nodes that `kontiki node impact` predicted, and the
// predicted snapshot has survived.
func TestNodeImpactMatchesARealFailure(t *testing.T) {
	if !harness.InNamespace(t) {
		return
	}
	c, daemons := harness.StartHosts(t, harness.Options{Settings: map[string]any{"node_away": "3s", "node_lost": "6s"}, Env: func(*harness.Node) []string { return harness.StableLeader }})
	dead := c.Leader(t)
	survivor := c.Others(dead)[0]
	deploy := func(project, compose, where, settings string) {
		archive := dockertest.Tree(t, map[string][]byte{"compose.yaml": []byte(compose), "kontiki.yaml": []byte(settings)})
		harness.WantStatus(t, c.Request(t, survivor, func(ctx context.Context, cl *client.Client) (fsm.Deployment, error) {
			return cl.DeployUpload(ctx, client.Upload{Project: project, Archive: bytes.NewReader(archive),
				Deploy: api.Deploy{Create: true, Spec: api.Spec{Env: map[string]string{"IMAGE": c.App, "WHERE": where}}}})
		}).End(t), fsm.StatusActive)
	}
	deploy("shop", impactCompose, "== "+dead.Name, "snapshots: off")
	deploy("bank", failoverCompose, "== "+dead.Name, "snapshots: off")
	deploy("bank", failoverCompose, "!= none", "snapshots: {every: 10m, max_pause: 1m}\nfailover: 20m")
	c.AwaitFailoverPlan(t, "bank", dead, true)
	c.CLI(t, survivor, "volume", "snapshot", "bank", "--max-pause", "1m") // waits for the copies, which determine the target
	c.CLI(t, survivor, "volume", "snapshot", "shop", "--max-pause", "1m")

	// running returns the nodes, other than the dead one, on which each service has a healthy replica.
	running := func() (map[string][]string, error) {
		shop, err := c.Client(t, survivor).Replicas(t.Context(), "shop")
		bank, bankErr := c.Client(t, survivor).Replicas(t.Context(), "bank")
		nodes := map[string][]string{}
		for _, r := range slices.Concat(shop.Items, bank.Items) {
			if r.Node != dead.Name && r.Health == fsm.HealthHealthy {
				nodes[r.Service] = append(nodes[r.Service], r.Node)
				slices.Sort(nodes[r.Service])
			}
		}
		return nodes, errors.Join(err, bankErr)
	}
	t.Log(c.CLI(t, survivor, "node", "impact", dead.Name), c.CLI(t, survivor, "volume", "list"))
	var predicted api.NodeImpact
	if err := json.Unmarshal([]byte(c.CLI(t, survivor, "node", "impact", dead.Name, "--json")), &predicted); err != nil {
		t.Fatal(err)
	}
	want, outcomes := map[string][]string{}, map[string]api.Outcome{}
	for _, s := range predicted.Services {
		if outcomes[s.Service] = s.Outcome; s.Outcome != api.OutcomeDown {
			want[s.Service] = slices.Sorted(slices.Values(slices.Concat(s.Remaining, s.To)))
		}
	}
	if got := fmt.Sprint(outcomes); got != "map[db:down ledger:failover pinned:down web:rescheduled worker:rescheduled]" || !predicted.Quorum.Holds || !predicted.Quorum.Leader {
		t.Fatalf("the prediction is %+v", predicted)
	}

	at := slices.Index(c.Nodes, dead)
	c.Hosts[at].IP(t, "link set eth0 down")
	dead.Kill(t)
	daemons[at].Kill()
	defer daemons[at].Restart(t) // for the cleanup
	c.Nodes, c.Engines = c.Others(dead), slices.Delete(slices.Clone(c.Engines), at, at+1)
	c.AwaitAlert(t, "node_lost", dead.Name)
	harness.Await(t, "the services run as predicted", 3*time.Minute, func() error {
		got, err := running()
		if err == nil && fmt.Sprint(got) != fmt.Sprint(want) {
			err = fmt.Errorf("they run on %v, and the prediction was %v", got, want)
		}
		return err
	})
	volumes, err := c.Client(t, survivor).Volumes(t.Context(), "shop")
	if err != nil || len(predicted.Volumes) != 2 || len(volumes.Items) != 1 {
		t.Fatalf("the volumes are %+v, and the prediction was %+v: %v", volumes.Items, predicted.Volumes, err)
	}
	if was, is := predicted.Volumes[1].ReplicatedSnapshot, volumes.Items[0].ReplicatedSnapshot; was == nil || is == nil || was.Number != is.Number {
		t.Errorf("snapshot %+v has survived, and the prediction was %+v", is, was)
	}
	bank, err := c.Client(t, survivor).Project(t.Context(), "bank")
	if was := predicted.Volumes[0].ReplicatedSnapshot; err != nil || was == nil || bank.Failover.Snapshot != was.Number {
		t.Errorf("the failover is %+v, and the prediction was snapshot %+v: %v", bank.Failover, was, err)
	}
}
