package sim

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/database/failover"
	"kontiki/internal/database/failover/failovertest"
	"kontiki/internal/database/supervisor"
	"kontiki/internal/engine"
)

// postgres runs package failovertest's model of supervisors and their WAL in the containers of the replicated store. The engines'
// mutex guards it.
type postgres struct {
	*engines
	db      failovertest.Database
	checked int           // the number of acknowledged commits that holder is known to have
	holder  *dockerVolume // the store's volume when it was last checked
}

const postgresInterval = 100 * time.Millisecond

// startPostgres assigns addresses to the nodes, and runs the model until the returned function is called.
func (w *world) startPostgres() (stop func()) {
	w.propose(fsm.NetworkPoolChoose{Pool: "10.210.0.0/16"})
	for _, n := range w.nodes {
		key := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%32s", n.id))
		w.propose(fsm.NetworkJoin{Node: n.id, Identity: fsm.NetworkIdentity{PublicKey: key, Bridge: n.id, MTU: fsm.MaxNetworkMTU}})
	}
	p := &postgres{engines: w.engines}
	p.db.Dial = p.dial
	p.mu.Lock()
	defer p.mu.Unlock()
	w.engines.postgres = p
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		for ; ctx.Err() == nil; pause(ctx, postgresInterval) {
			p.mu.Lock()
			p.step()
			p.checkCommits()
			p.mu.Unlock()
		}
	}()
	return cancel
}

// server returns the model in a running container of a member, or nil.
func (c *container) server() *failovertest.Server {
	if !c.d.Replicated() || !c.running() {
		return nil
	}
	return c.mounts[0].server
}

// started is called for each container that starts. The model replaces the ledger for the store's volumes. The server in a container
// that is not replicated commits nothing.
func (p *postgres) started(c *container, s *fsm.State) {
	if c.d.Attached == "" || c.d.Preview {
		return
	}
	v := c.mounts[0]
	if v.server == nil {
		v.server = p.db.NewServer()
	}
	v.server.Kill()
	v.server.Start()
	pool, _ := s.NetworkPool()
	if offset, found := s.Network().Nodes[c.node].OneOffEndpoint(c.d.ID, ""); found {
		c.address = netip.AddrPortFrom(pool.Addr(offset), uint16(fsm.EnginePostgres.Port())).String()
	}
}

// dial crosses the network's cuts, but does not depend on the nodes' processes.
func (p *postgres) dial(from *failovertest.Server, address string) *failovertest.Server {
	a := p.containers[slices.IndexFunc(p.containers, func(c *container) bool { return c.server() == from })]
	for _, b := range p.containers {
		if b.address == address && !p.w.net.IsCut(a.node, b.node) && !p.w.net.IsCut(b.node, a.node) {
			return b.server()
		}
	}
	return nil
}

// step lets each member work, and commits on every server that admits clients, wherever the route leads. Standbys receive at
// different speeds, so that their WAL differs.
func (p *postgres) step() {
	now := time.Now()
	for i, c := range p.containers {
		if s := c.server(); s != nil {
			s.Step(now, 50)
			s.Write(false)
			if (now.UnixMilli()/postgresInterval.Milliseconds()+int64(i))%3 == 0 {
				s.Receive(50)
			}
		}
	}
}

// checkCommits checks that the volume which the state records for the store has every acknowledged commit.
func (p *postgres) checkCommits() {
	project, all := p.ledger.state.Project("shop"), p.db.Acknowledged()
	if p.w.book.observe.Load() == nil || len(all) == 0 {
		return
	}
	i := slices.IndexFunc(project.Volumes, func(r fsm.VolumeRecord) bool { return r.Name == storeVolume })
	if i < 0 {
		if storeOf(p.ledger.state) != nil {
			p.w.fatalf("the state has no volume of the database: %+v", project.Volumes)
		}
		return // its first deployment is not live yet
	}
	node := project.Volumes[i].Node
	v := p.volume(node, storeVolume, project.VolumeGeneration(storeVolume, node))
	if v != p.holder {
		p.holder, p.checked = v, 0
	}
	for ; p.checked < len(all); p.checked++ {
		if v == nil || v.server == nil || !v.server.Has(all[p.checked]) {
			p.w.fatalf("the database's volume on %s lacks the acknowledged commit %+v: %s", node, all[p.checked], p.describe())
		}
	}
}

// failOverFromSnapshot permits the loss of all commits, because snapshots do not contain the model's WAL. Only a store whose
// replication is turned off may fail over in that way.
func (p *postgres) failOverFromSnapshot(before *fsm.State, f *fsm.Failover) {
	if storeOf(before).Replicated() && before.DatabaseGroup("shop", store) != nil {
		p.w.fatalf("the replicated database fails over from a snapshot: %+v", f)
	}
	p.w.tally.plus("commits", len(p.db.Acknowledged()))
	p.db, p.holder = failovertest.Database{Dial: p.dial}, nil
	for _, v := range p.volumes {
		if v.server != nil {
			v.server = p.db.NewServer()
		}
	}
}

// acceptLoss permits the loss of the commits that a standby lacks.
func (p *postgres) acceptLoss(m *fsm.DatabaseMember) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.db.AcceptLoss(p.volume(m.Node, storeVolume, m.Generation).server)
	p.holder = nil
}

func (p *postgres) describe() string {
	text := "no group"
	if g := p.ledger.state.DatabaseGroup("shop", store); g != nil {
		text = fmt.Sprintf("%s in epoch %d (%s) with the primary %s of %+v", g.Phase, g.Epoch, g.Reason, g.Primary, g.Members)
	}
	for _, c := range p.containers {
		if c.d.Service == store {
			text += fmt.Sprintf("\n%s, generation %d, running %t: %v", c, c.mounts[0].Generation, c.running(), c.mounts[0].server)
		}
	}
	return text
}

// attach allocates the address of a member's container, as the network manager does.
func (e nodeEngine) attach(ctx context.Context, d *fsm.Deployment) error {
	n := e.n
	f, p := n.fsm, n.reporter()
	if _, found := f.State().Network().Nodes[n.id].OneOffEndpoint(d.ID, ""); found {
		return nil
	}
	r, err := p.Propose(ctx, fsm.NewCommand(fsm.NetworkAttach{Node: n.id, Deployment: d.ID}, fsm.NodeActor(n.id)))
	if err != nil {
		return err
	}
	return f.Wait(ctx, r.Index)
}

// notReadyError is the result of checking a member that is starting, copying or waiting for a primary.
type notReadyError struct {
	error
	live bool
}

func (e notReadyError) Young() bool   { return e.live }
func (e notReadyError) Pending() bool { return !e.live }
func (e notReadyError) Unwrap() error { return e.error }

// checkMember is the health check of a running member.
func checkMember(c *container, d *fsm.Deployment) error {
	if r := c.server().Order(failover.Order{}); !r.Ready { // it ignores an order without an index
		return notReadyError{errs.New(errs.Unhealthy, "%s", r.Describe()), d.Status != fsm.StatusRunning}
	}
	return nil
}

// FindSupervisor implements engine.Postgres. The real client reaches the model through a pipe.
func (e nodeEngine) FindSupervisor(_ context.Context, d *fsm.Deployment) (engine.Supervisor, error) {
	c := e.lookUp(containerID(d.ID))
	if c == nil {
		return engine.Supervisor{}, errs.New(errs.Unavailable, "no such container")
	}
	process, life := e.n.seam, e.n.ctx
	dial := func(context.Context) (net.Conn, error) {
		if _, err := process.net.Hold(); err != nil {
			return nil, err
		}
		client, server := net.Pipe()
		stop := context.AfterFunc(life, func() { _ = server.Close() }) // a process's sockets close with it
		go func() {
			defer stop()
			e.serveOrder(c, server)
		}()
		return client, nil
	}
	return engine.Supervisor{Client: supervisor.NewClient(dial, "token"), Generation: c.mounts[0].Generation}, nil
}

// serveOrder handles one request to a container's supervisor.
func (e nodeEngine) serveOrder(c *container, conn net.Conn) {
	defer conn.Close()
	var order failover.Order
	request, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil || request.Method == http.MethodPut && json.NewDecoder(request.Body).Decode(&order) != nil {
		return
	}
	var report []byte
	e.mu.Lock()
	if s := c.server(); s != nil && slices.Contains(e.containers, c) {
		if request.Method == http.MethodPut {
			s.Order(order)
		}
		report, _ = json.Marshal(s.Report()) // it has only plain fields
	}
	e.mu.Unlock()
	if report != nil {
		fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", len(report), report)
	}
}

func (nodeEngine) CheckPostgresImage(context.Context, *fsm.Deployment, *fsm.Deployment, map[string]string) error {
	return nil
}

func (nodeEngine) CheckDataDirectory(_ context.Context, _, _ *fsm.Deployment, _, _ map[string]string) error {
	return nil
}

func (nodeEngine) ReleasePostgres(context.Context, *fsm.Deployment, map[string]string) error {
	return nil
}

// describeDatabase describes the replicated database on a new line, if there is one.
func (e *engines) describeDatabase() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.postgres == nil {
		return ""
	}
	return "\nthe database: " + e.postgres.describe()
}
