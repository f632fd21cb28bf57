package usage

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine"
)

const (
	every = time.Minute
	// first is the pause before the second round of all: how busy something is shows between two.
	first = 5 * time.Second
	// patience is how long an engine may take to tell what its containers use.
	patience = 30 * time.Second
	// most is how many containers are remembered, those that ended included.
	most = 1000
)

// recent reports whether two readings are close enough to say how busy something was lately, and far enough apart to say it well.
func recent(before, now time.Time) bool {
	d := now.Sub(before)
	return !before.IsZero() && d >= time.Second/2 && d < 2*every
}

// Engine tells what containers use; see containers.Engine.
type Engine interface {
	Usage(ctx context.Context) (engine.Usage, error)
}

// Config is what a Meter is made of.
type Config struct {
	Node   string
	Engine Engine // nil without one
	Logger *slog.Logger
}

// Meter measures this machine and the node's containers while Run runs.
type Meter struct {
	cfg   Config
	began time.Time

	mu          sync.Mutex
	minute      int64 // in which the machine was looked at last, counted from began
	asked       int64 // in which the engine was asked last and has answered, or was given up
	machine     machine
	cpu, memory series
	engine      string
	boxes       map[string]*box // by container ID
}

// box is a container with its hour.
type box struct {
	last        engine.Use // that was measured
	runs        bool       // as of when the engine last answered
	seen        int64      // the last minute in which it did
	cpu, memory series
}

// New gives a meter that knows nothing yet.
func New(cfg Config) *Meter {
	return &Meter{cfg: cfg, began: time.Now(), boxes: map[string]*box{}}
}

// Run measures until ctx ends.
func (m *Meter) Run(ctx context.Context) {
	m.round(ctx)
	for next := first; ; next = every - time.Since(m.began)%every {
		select {
		case <-time.After(next):
		case <-ctx.Done():
			return
		}
		m.round(ctx)
	}
}

// round measures once. What the engine does not tell in time is a gap, as is what cannot be read.
func (m *Meter) round(ctx context.Context) {
	minute := int64(time.Since(m.began) / every)
	now, err := look()
	m.mu.Lock()
	if err == nil {
		m.noteMachine(minute, now)
	}
	m.minute = minute
	m.mu.Unlock()
	if err != nil {
		m.cfg.Logger.Debug("what this machine uses cannot be measured", "error", err)
	}
	if m.cfg.Engine == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	told, err := m.cfg.Engine.Usage(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.asked = minute
	if err != nil {
		m.cfg.Logger.Debug("what containers use cannot be measured", "error", err) // the agent tells of an engine that does not answer
		return
	}
	m.noteContainers(minute, told)
}

func (m *Meter) noteMachine(minute int64, now machine) {
	if busy, ok := now.since(m.machine); ok {
		m.cpu.put(minute, busy)
	}
	m.memory.put(minute, float64(now.memory))
	m.machine = now
}

func (m *Meter) noteContainers(minute int64, told engine.Usage) {
	m.engine = told.Engine
	for _, b := range m.boxes {
		b.runs = false
	}
	for _, use := range told.Containers {
		b := m.boxes[use.Container]
		if b == nil {
			b = &box{last: use}
			b.last.Read, b.last.CPU = use.Started, 0 // as it began
			m.boxes[use.Container] = b
		}
		b.runs, b.seen = true, minute
		if use.Read.IsZero() {
			continue
		}
		if !b.last.Started.Equal(use.Started) { // it was started again
			b.last.Read, b.last.CPU = use.Started, 0
		}
		if recent(b.last.Read, use.Read) && use.CPU >= b.last.CPU {
			b.cpu.put(minute, 100*float64(use.CPU-b.last.CPU)/float64(use.Read.Sub(b.last.Read)))
		}
		b.memory.put(minute, float64(use.Memory))
		b.last = use
	}
	m.forget(minute)
}

// forget drops containers that ended an hour ago, and those that ended first when there are too many.
func (m *Meter) forget(minute int64) {
	var ids []string
	for id, b := range m.boxes {
		if b.seen <= minute-api.UsageMinutes {
			delete(m.boxes, id)
			continue
		}
		ids = append(ids, id)
	}
	if len(ids) <= most {
		return
	}
	slices.SortFunc(ids, func(a, b string) int { return cmp.Or(cmp.Compare(m.boxes[a].seen, m.boxes[b].seen), cmp.Compare(a, b)) })
	for _, id := range ids[:len(ids)-most] {
		delete(m.boxes, id)
	}
}

// Report gives what was measured, of one project's containers or of all for "". A container that has ended is left out.
func (m *Meter) Report(project string) api.Usage {
	m.mu.Lock()
	defer m.mu.Unlock()
	node := api.NodeUsage{Node: m.cfg.Node, Engine: m.engine, Cores: m.machine.cores,
		CPU: m.cpu.until(m.minute, 10, 0), Memory: m.memory.until(m.minute, 1, float64(m.machine.memAll))}
	if !m.machine.at.IsZero() {
		node.At = fsm.Time(m.machine.at.UnixMilli())
	}
	out := api.Usage{Nodes: []api.NodeUsage{node}, Containers: []api.ContainerUsage{}}
	for id, b := range m.boxes {
		if b.runs && (project == "" || b.last.Project == project) {
			out.Containers = append(out.Containers, api.ContainerUsage{Project: b.last.Project, Deployment: b.last.Deployment, Node: m.cfg.Node, Container: id,
				CPU: b.cpu.until(m.asked, 10, 100*b.last.Cores), Memory: b.memory.until(m.asked, 1, float64(b.last.MemoryLimit))})
		}
	}
	out.Sort()
	return out
}
