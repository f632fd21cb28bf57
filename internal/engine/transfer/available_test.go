package transfer

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// An image is definitely unavailable only if every node has responded that it is.
func TestImageIsMissingOnlyIfAllNodesAgree(t *testing.T) {
	gone := errs.New(errs.ImageMissing, "it is not there")
	unknown := errs.New(errs.Unavailable, "unreachable")
	type node struct {
		state  fsm.NodeState
		result error
		engine string
	}
	with := func(state fsm.NodeState, result error) node { return node{state, result, fsm.EngineDocker} }
	for name, c := range map[string]struct {
		nodes []node
		gone  int // nodes that report it missing; 0 if uncertain
	}{
		"no node has an engine":                  {nodes: []node{{fsm.NodeReady, gone, "embedded"}}},
		"none has it":                            {nodes: []node{with(fsm.NodeReady, gone), with(fsm.NodeDraining, gone), {fsm.NodeReady, nil, "embedded"}}, gone: 2},
		"one has it":                             {nodes: []node{with(fsm.NodeReady, gone), with(fsm.NodeReady, nil)}},
		"one does not respond":                   {nodes: []node{with(fsm.NodeReady, gone), with(fsm.NodeReady, unknown)}},
		"one is away":                            {nodes: []node{with(fsm.NodeReady, gone), with(fsm.NodeAway, nil)}},
		"only a lost and a leaving node have it": {nodes: []node{with(fsm.NodeReady, gone), with(fsm.NodeLost, nil), with(fsm.NodeLeaving, nil)}, gone: 1},
		"only lost nodes have engines":           {nodes: []node{with(fsm.NodeLost, nil)}},
	} {
		var nodes []*fsm.Node
		results := map[*fsm.Node]error{}
		for _, n := range c.nodes {
			x := &fsm.Node{ID: "n", State: n.state, Engine: n.engine}
			nodes, results[x] = append(nodes, x), n.result
		}
		err := checkAny(t.Context(), nodes, func(_ context.Context, n *fsm.Node) error { return results[n] })
		if c.gone == 0 && err != nil || c.gone > 0 && (errs.CodeOf(err) != errs.ImageMissing || strings.Count(err.Error(), "it is not there") != c.gone) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The check times out after three seconds and leaves no work running.
func TestAvailabilityCheckTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		err := checkAny(t.Context(), []*fsm.Node{{State: fsm.NodeReady, Engine: fsm.EngineDocker}}, func(ctx context.Context, _ *fsm.Node) error {
			<-ctx.Done()
			return errs.New(errs.Unavailable, "timed out")
		})
		if took := time.Since(began); err != nil || took != availableTimeout {
			t.Errorf("%v after %s", err, took)
		}
	})
}
