package consensus

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// Recovery is refused for a node that was merely stopped. When the other two nodes are permanently lost, one of them
// with a project's volume, the operator is warned before anything changes.
func TestRecoveryReportsLostData(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, harness.Options{Engines: harness.SharedEngine})
	spec := api.Spec{Health: harness.QuickHealthCheck(), Volumes: []fsm.Volume{{Name: "data", Path: "/data"}}}
	shop := c.AwaitStatus(t, c.DeployImage(t, "shop", harness.AppImage(t, "v1"), spec), fsm.StatusActive)
	had := c.Node(shop.Instances[0].Node)
	left := c.Others(had)[0]
	left.Stop(t)
	harness.Await(t, "recover suggests removing the node", 20*time.Second, func() error {
		said, err := left.Command(t, "recover", "--data", left.Data(), "--yes").CombinedOutput()
		if err == nil || !strings.Contains(string(said), "the cluster still has quorum") {
			t.Fatalf("while the others work it says (%v)\n%s", err, said)
		}
		if !strings.Contains(string(said), "kontiki peers remove "+left.Name) { // the advice differs during an election
			return fmt.Errorf("it says\n%s", said)
		}
		return nil
	})
	left.Start(t)
	c.AwaitReady(t, left)

	c.Others(had)[1].Kill(t)
	had.Kill(t)
	left.Stop(t)
	said, err := left.Command(t, "recover", "--data", left.Data()).CombinedOutput()
	if err == nil || !strings.Contains(string(said), "data of project shop, on node "+had.Name) || !strings.Contains(string(said), "volumes on other nodes: shop.") {
		t.Errorf("before it changes anything it says (%v)\n%s", err, said)
	}
	var done struct {
		Volumes []struct {
			Project, Node string
			Names         []string
		}
	}
	if err := json.Unmarshal(left.Run(t, "recover", "--data", left.Data(), "--yes", "--json"), &done); err != nil {
		t.Fatal(err)
	}
	if len(done.Volumes) != 1 || done.Volumes[0].Project != "shop" || done.Volumes[0].Node != had.Name || !slices.Equal(done.Volumes[0].Names, []string{"data"}) {
		t.Errorf("the answer in JSON has %+v", done.Volumes)
	}
}
