package deploy

import (
	"testing"

	"kontiki/api"
	"kontiki/fsm"
)

// The count of serving nodes is based on the current nodes, not on the original deployment targets.
func TestReplicaCount(t *testing.T) {
	member := func(id string, state fsm.NodeState) api.Peer {
		return api.Peer{ID: id, State: state, Engine: fsm.EngineDocker, Reachable: true}
	}
	embedded := member("n3", fsm.NodeReady)
	embedded.Engine = fsm.EngineEmbedded
	n1, n2, n3 := member("n1", fsm.NodeReady), member("n2", fsm.NodeReady), member("n3", fsm.NodeReady)
	image := &fsm.Artifact{Kind: fsm.ArtifactImage}
	for name, c := range map[string]struct {
		replicas      fsm.Replicas
		artifact      *fsm.Artifact
		targets, on   []string
		nodes         []api.Peer
		want, without string
	}{
		"as deployed":                       {1, image, []string{"n1"}, []string{"n1"}, []api.Peer{n1, n2}, "1 of 1", "1 of 1"},
		"it moves":                          {1, image, []string{"n1"}, []string{"n1", "n2"}, []api.Peer{member("n1", fsm.NodeLeaving), n2}, "1 of 1", "1 of 1"},
		"a node was lost":                   {fsm.ReplicasAll, nil, []string{"n1", "n2"}, []string{"n1", "n2"}, []api.Peer{n1, member("n2", fsm.NodeLost)}, "1 of 2", "2 of 2"},
		"a node was removed":                {fsm.ReplicasAll, nil, []string{"n1", "n2", "n3"}, []string{"n1", "n2"}, []api.Peer{n1, n2}, "2 of 2", "2 of 3"},
		"a node has joined":                 {fsm.ReplicasAll, nil, []string{"n1"}, []string{"n1", "n2", "n3"}, []api.Peer{n1, n2, n3}, "3 of 3", "1 of 1"},
		"a node was started without Docker": {1, image, []string{"n3"}, []string{"n3", "n1"}, []api.Peer{n1, n2, embedded}, "1 of 1", "1 of 1"},
		"and nobody else has it":            {1, image, []string{"n3"}, []string{"n3"}, []api.Peer{embedded}, "0 of 1", "1 of 1"},
	} {
		d := fsm.Deployment{Spec: fsm.Spec{Replicas: c.replicas}}
		d.Status, d.Artifact, d.Targets = fsm.StatusActive, c.artifact, c.targets
		for _, n := range c.on {
			d.Instances = append(d.Instances, fsm.Instance{Node: n, Status: fsm.HealthHealthy})
		}
		if got := Serving(d, c.nodes); got != c.want {
			t.Errorf("%s: %s, should be %s", name, got, c.want)
		}
		if got := Serving(d, nil); got != c.without {
			t.Errorf("%s, without the nodes: %s, should be %s", name, got, c.without)
		}
	}
}

func TestARestoredDeploymentHasAReplicaCount(t *testing.T) {
	var d fsm.Deployment
	d.Status = fsm.StatusActive
	if got := Serving(d, []api.Peer{{}}); got != "0 of 1" {
		t.Errorf("got %q", got)
	}
}
