package reconcile

import (
	"context"
	"sync"
	"time"

	"kontiki/fsm"
	"kontiki/inventory"
)

// How long a node has to say what it has; a deep look reads everything, slowly.
const (
	surveyLimit = 15 * time.Second
	deepLimit   = time.Hour
)

// lane is what a question is for. One at a time is under way for each node and lane, so that a look at single projects
// does not wait for the answer about all of them.
type lane string

const (
	laneFull  lane = "full"
	laneLook  lane = "look"
	laneDeep  lane = "deep"
	laneAgain lane = "again" // about everything, of one node
)

// answer is what came of a question.
type answer struct {
	node   string
	lane   lane
	report inventory.Report
	err    error
	asked  time.Time
}

// asking names a question under way.
type asking struct {
	node string
	lane lane
}

// survey asks nodes what they have, beside the loop: one that does not answer holds up neither a pass nor the others' answers.
// It belongs to the goroutine of the loop.
type survey struct {
	cfg     *Config
	answers chan answer
	busy    map[asking]bool
	due     map[string]bool // nodes that are to be asked for everything once more when they have answered
	wg      sync.WaitGroup
}

func newSurvey(cfg *Config) survey {
	return survey{cfg: cfg, answers: make(chan answer), busy: map[asking]bool{}, due: map[string]bool{}}
}

// begin asks all nodes that are in contact for everything and gives them.
func (v *survey) begin(ctx context.Context, s *fsm.State) (asked []string) {
	for n := range s.Nodes() {
		if n.State == fsm.NodeReady && v.cfg.Inventory != nil {
			asked = append(asked, n.ID)
			if !v.ask(ctx, n.ID, laneFull, inventory.Query{}) {
				v.due[n.ID] = true
			}
		}
	}
	return asked
}

// ask begins a question and reports false when one is under way already.
func (v *survey) ask(ctx context.Context, node string, l lane, q inventory.Query) bool {
	id := asking{node, l}
	if v.cfg.Inventory == nil || v.busy[id] {
		return false
	}
	v.busy[id] = true
	limit := surveyLimit
	if l == laneDeep {
		limit = deepLimit
	}
	asked := time.Now()
	v.wg.Go(func() {
		asking, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		r, err := v.cfg.Inventory(asking, node, q)
		select {
		case v.answers <- answer{node, l, r, err, asked}:
		case <-ctx.Done():
		}
	})
	return true
}

// ended notes that a question was answered, and asks again where that was wanted meanwhile.
func (v *survey) ended(ctx context.Context, a answer) {
	delete(v.busy, asking{a.node, a.lane})
	if a.err != nil && ctx.Err() == nil {
		v.cfg.Logger.Debug("a node does not say what it has", "peer", a.node, "lane", a.lane, "error", a.err)
	}
	if a.lane == laneFull && v.due[a.node] {
		delete(v.due, a.node)
		v.ask(ctx, a.node, laneFull, inventory.Query{})
	}
}

// askAll asks all nodes in contact at once and waits for them.
func askAll(ctx context.Context, cfg *Config, s *fsm.State) (reports map[string]inventory.Report, silent map[string]string) {
	ctx, cancel := context.WithTimeout(ctx, surveyLimit)
	defer cancel()
	reports, silent = map[string]inventory.Report{}, map[string]string{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for n := range s.Nodes() {
		if n.State != fsm.NodeReady || cfg.Inventory == nil {
			silent[n.ID] = "it is " + string(n.State)
			continue
		}
		wg.Go(func() {
			r, err := cfg.Inventory(ctx, n.ID, inventory.Query{})
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				silent[n.ID] = err.Error()
				return
			}
			reports[n.ID] = r
		})
	}
	wg.Wait()
	return reports, silent
}
