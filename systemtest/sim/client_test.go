package sim

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
)

// clients write through random nodes. Each retries a write through other nodes, with the same idempotency key, until it
// gets a response, so every outcome is eventually known.
type clients struct {
	w    *world
	stop chan struct{}
	wg   sync.WaitGroup

	mu       sync.Mutex
	acked    map[string]uint64            // key → index
	metadata map[string]map[string]string // project → acknowledged metadata from its only writer
	deployed map[string]string            // deployment → project
}

func (w *world) newClients() *clients {
	return &clients{w: w, stop: make(chan struct{}), acked: map[string]uint64{}, metadata: map[string]map[string]string{}, deployed: map[string]string{}}
}

func (w *world) startClients() *clients {
	c := w.newClients()
	for i := range 3 {
		one := &client{clients: c, name: fmt.Sprintf("client-%d", i), number: uint64(i)}
		c.wg.Go(one.run)
	}
	return c
}

// finish stops the clients and waits for their last responses.
func (c *clients) finish() {
	close(c.stop)
	c.wg.Wait()
}

type client struct {
	*clients
	name   string
	number uint64
	rng    *rand.Rand // for the current operation
	writes int
}

func (c *client) stopped() bool {
	select {
	case <-c.stop:
		return true
	default:
		return false
	}
}

// run performs a sequence of operations determined only by the seed.
func (c *client) run() {
	c.rng = rand.New(rand.NewPCG(c.w.seed, 10+c.number))
	c.write("project", func(*node) (fsm.Body, error) { return fsm.ProjectCreate{Name: c.name}, nil })
	for n := uint64(1); !c.stopped(); n++ {
		c.rng = rand.New(rand.NewPCG(c.w.seed, 1_000_000*(1+c.number)+n))
		switch at := c.rng.IntN(11); {
		case at < 4:
			c.update()
		case at < 8:
			c.deploy()
		case at < 9:
			c.cancel()
		case at < 10:
			c.drain()
		default:
			c.deployAndDelete()
		}
		time.Sleep(time.Duration(c.rng.IntN(3000)) * time.Millisecond)
	}
}

// update sets a value of the client's own project.
func (c *client) update() {
	k, v := fmt.Sprintf("k%d", c.rng.IntN(8)), fmt.Sprint("v", c.writes)
	body := fsm.ProjectUpdate{Name: c.name, Metadata: map[string]string{k: v}}
	if r := c.write("update", func(*node) (fsm.Body, error) { return body, nil }); r.Err == nil {
		c.readBack(k, v)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.metadata[c.name] == nil {
			c.metadata[c.name] = map[string]string{}
		}
		c.metadata[c.name][k] = v
	}
}

// readBack reads an acknowledged write through another node. The read may fail, but must not be stale.
func (c *client) readBack(k, v string) {
	n := c.w.nodes[c.rng.IntN(len(c.w.nodes))]
	if !n.running() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	f := n.fsm
	index, err := n.cluster.ReadIndex(ctx)
	if err != nil || f.Wait(ctx, index) != nil {
		return
	}
	c.w.tally.count("reads")
	if p := f.State().Project(c.name); p == nil || p.Metadata[k] != v {
		c.w.t.Errorf("seed %d: node %s reads project %s as %+v at index %d, after %s=%s was acknowledged", c.w.seed, n.id, c.name, p, index, k, v)
	}
}

// deploy uploads and deploys through a node. Attempts on different nodes are independent, so each generates its own ID.
func (c *client) deploy() {
	project := fmt.Sprintf("site-%d", c.rng.IntN(3))
	content := fmt.Sprintf("%s %d", c.name, c.writes)
	spec := fsm.DefaultSpec()
	spec.Replicas = []fsm.Replicas{fsm.ReplicasAll, fsm.ReplicasAll, 1, 2}[c.rng.IntN(4)]
	r := c.write("deploy", func(n *node) (fsm.Body, error) {
		held, err := n.upload(content)
		return fsm.DeploymentCreate{ID: fsm.NewID(), Project: project, Create: true, Spec: spec, Nodes: held.Nodes,
			Source: fsm.Source{Type: fsm.SourceUpload, Digest: held.Digest, Size: held.Size, Format: "tar"}}, err
	})
	var made fsm.DeploymentCreated
	if r.Err != nil {
		return
	}
	if err := r.Decode(&made); err != nil {
		c.w.t.Errorf("seed %d: %v", c.w.seed, err)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deployed[made.ID] = project
	c.w.tally.count("deployments")
}

// cancel stops a deployment, if it is not too late.
func (c *client) cancel() {
	c.mu.Lock()
	var id string
	for d := range c.deployed {
		id = max(id, d)
	}
	c.mu.Unlock()
	if id != "" {
		c.write("cancel", func(*node) (fsm.Body, error) { return fsm.DeploymentCancel{ID: id}, nil })
	}
}

// drain drains a node for a while. The request is refused if no other node can take over.
func (c *client) drain() {
	id := c.w.nodes[c.rng.IntN(len(c.w.nodes))].id
	if r := c.write("drain", func(*node) (fsm.Body, error) { return fsm.NodeDrain{ID: id}, nil }); r.Err != nil {
		return
	}
	c.w.tally.count("drains")
	time.Sleep(time.Duration(c.rng.IntN(20_000)) * time.Millisecond)
	c.write("undrain", func(*node) (fsm.Body, error) { return fsm.NodeDrain{ID: id, Undrain: true}, nil })
}

// deployAndDelete deploys a short-lived project, creating it if needed, and deletes it.
func (c *client) deployAndDelete() {
	content := fmt.Sprintf("%s %d", c.name, c.writes)
	c.write("brief", func(n *node) (fsm.Body, error) {
		held, err := n.upload(content)
		return fsm.DeploymentCreate{ID: fsm.NewID(), Project: "brief", Create: true, Spec: fsm.DefaultSpec(), Nodes: held.Nodes,
			Source: fsm.Source{Type: fsm.SourceUpload, Digest: held.Digest, Size: held.Size, Format: "tar"}}, err
	})
	time.Sleep(time.Duration(c.rng.IntN(8000)) * time.Millisecond)
	c.write("delete", func(*node) (fsm.Body, error) { return fsm.ProjectDelete{Name: "brief"}, nil })
}

// write commits a command with a unique idempotency key and returns the state machine's result.
func (c *client) write(what string, body func(*node) (fsm.Body, error)) fsm.Result {
	c.writes++
	key := fmt.Sprintf("%s/%d/%s", c.name, c.writes, what)
	request := sha256.Sum256([]byte(key))
	for {
		n := c.w.nodes[c.rng.IntN(len(c.w.nodes))]
		r, err := c.try(n, key, request[:], body)
		if err == nil {
			c.mu.Lock()
			defer c.mu.Unlock()
			if r.Err == nil {
				c.acked[key] = r.Index
				c.w.tally.count("writes")
			}
			return r
		}
		c.w.tally.count("retries")
		time.Sleep(time.Duration(50+c.rng.IntN(500)) * time.Millisecond)
	}
}

var (
	errDown   = errors.New("connection refused")
	errSilent = errors.New("no answer")
)

// clientTimeout is how long a client waits for a node.
const clientTimeout = 8 * time.Second

// attemptResult is the result of an attempt.
type attemptResult struct {
	result fsm.Result
	err    error
}

// try makes one attempt. A nil error means that the state machine returned a result. A paused node handles the request
// when it resumes, even if the client has since moved to another node.
func (c *client) try(n *node, key string, request []byte, body func(*node) (fsm.Body, error)) (fsm.Result, error) {
	if !n.running() {
		return fsm.Result{}, errDown
	}
	p, done := proposer{n.cluster, n.seam, "request"}, make(chan attemptResult, 1)
	go func() {
		r, err := c.ask(p, key, request, func() (fsm.Body, error) { return body(n) })
		done <- attemptResult{r, err}
	}()
	limit := time.NewTimer(clientTimeout)
	defer limit.Stop()
	select {
	case a := <-done:
		return a.result, a.err
	case <-limit.C:
		return fsm.Result{}, errSilent
	}
}

// ask is the node's part of an attempt.
func (c *client) ask(p proposer, key string, request []byte, body func() (fsm.Body, error)) (fsm.Result, error) {
	if err := p.seam.hold("request"); err != nil {
		return fsm.Result{}, errDown
	}
	b, err := body()
	if err != nil {
		return fsm.Result{}, err
	}
	cmd := fsm.NewCommand(b, c.name)
	cmd.ID, cmd.Request = key, request
	c.w.book.noteRequest(cmd, b)
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Second)
	defer cancel()
	r, err := p.Propose(ctx, cmd)
	if r.Err != nil {
		if errs.CodeOf(r.Err) == errs.TooMany {
			return r, r.Err
		}
		c.w.book.logStep("%s: %s is rejected: %s", c.name, describe(b), errs.From(r.Err).Message)
		return r, nil
	}
	if err == nil {
		c.w.book.logStep("%s: %s", c.name, describe(b))
	}
	return r, err
}

// describe returns a command as one line.
func describe(b fsm.Body) string {
	var arguments any = b
	switch b := b.(type) {
	case fsm.DeploymentCreate:
		arguments = []any{b.Project, b.Source.Label, b.Source.Image, b.Spec.Container.Volumes, map[string]bool{"preview": b.Preview}}
	case fsm.DatabaseAdd:
		arguments = []any{b.Database.Image, b.Database.Spec.Container.Postgres, map[string]bool{"reuse": b.ReuseVolume}}
	case fsm.ProjectImport:
		arguments = b.Data
	}
	encoded, _ := json.Marshal(arguments) // commands have only plain fields
	return fmt.Sprintf("%s %s", b.Kind(), encoded)
}
