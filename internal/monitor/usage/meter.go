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
	sampleInterval = time.Minute
	// firstSampleDelay is the short delay between the first two samples. CPU utilization is unknown until there are
	// two.
	firstSampleDelay = 5 * time.Second
	// sampleTimeout is the timeout for reading container usage from the engine.
	sampleTimeout = 30 * time.Second
	// maxSamples is the maximum number of tracked containers, including stopped ones.
	maxSamples = 1000
)

// recent reports whether the interval between two samples is short enough for the resulting rate to be current, and
// long enough for it to be accurate.
func recent(before, now time.Time) bool {
	d := now.Sub(before)
	return !before.IsZero() && d >= time.Second/2 && d < 2*sampleInterval
}

// Engine reports container usage; see engine.Containers.
type Engine interface {
	Usage(ctx context.Context) (engine.Usage, error)
}

// Config configures a Meter.
type Config struct {
	Node   string
	Engine Engine // nil if the node has no container engine
	Logger *slog.Logger
}

// Meter measures this machine and the node's containers while Run runs.
type Meter struct {
	cfg   Config
	began time.Time

	mu          sync.Mutex
	minute      int64 // minute of the last machine sample, counted from began
	lastPolled  int64 // minute of the last engine request that completed or timed out
	machine     machine
	cpu, memory series
	engine      string
	boxes       map[string]*container // by container ID
}

// container is a container and its samples of the last hour.
type container struct {
	last        engine.ContainerUsage // last sample
	runs        bool                  // whether the engine's last response listed it as running
	seen        int64                 // last minute in which it was running
	cpu, memory series
}

// New returns a Meter without samples.
func New(cfg Config) *Meter {
	return &Meter{cfg: cfg, began: time.Now(), boxes: map[string]*container{}}
}

// Run measures until ctx ends.
func (m *Meter) Run(ctx context.Context) {
	m.round(ctx)
	for next := firstSampleDelay; ; next = sampleInterval - time.Since(m.began)%sampleInterval {
		select {
		case <-time.After(next):
		case <-ctx.Done():
			return
		}
		m.round(ctx)
	}
}

// round takes one sample. A timeout or read error leaves a gap.
func (m *Meter) round(ctx context.Context) {
	minute := int64(time.Since(m.began) / sampleInterval)
	now, err := sampleMachine()
	m.mu.Lock()
	if err == nil {
		m.noteMachine(minute, now)
	}
	m.minute = minute
	m.mu.Unlock()
	if err != nil {
		m.cfg.Logger.Debug("cannot measure machine usage", "error", err)
	}
	if m.cfg.Engine == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	told, err := m.cfg.Engine.Usage(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastPolled = minute
	if err != nil {
		m.cfg.Logger.Debug("cannot measure container usage", "error", err) // debug level is enough, because the node's agent reports an unreachable engine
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
			b = &container{last: use}
			b.last.Read, b.last.CPU = use.Started, 0 // measure the first CPU sample from the container's start
			m.boxes[use.Container] = b
		}
		b.runs, b.seen = true, minute
		if use.Read.IsZero() {
			continue
		}
		if !b.last.Started.Equal(use.Started) { // the container was restarted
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

// forget drops containers that stopped an hour ago, and the longest-stopped ones if there are too many.
func (m *Meter) forget(minute int64) {
	var ids []string
	for id, b := range m.boxes {
		if b.seen <= minute-api.UsageMinutes {
			delete(m.boxes, id)
			continue
		}
		ids = append(ids, id)
	}
	if len(ids) <= maxSamples {
		return
	}
	slices.SortFunc(ids, func(a, b string) int { return cmp.Or(cmp.Compare(m.boxes[a].seen, m.boxes[b].seen), cmp.Compare(a, b)) })
	for _, id := range ids[:len(ids)-maxSamples] {
		delete(m.boxes, id)
	}
}

// Report returns the usage of the machine and of one project's running containers, or of all if project is "".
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
				CPU: b.cpu.until(m.lastPolled, 10, 100*b.last.Cores), Memory: b.memory.until(m.lastPolled, 1, float64(b.last.MemoryLimit))})
		}
	}
	out.Sort()
	return out
}

// cpuMinutes is the period over which Current averages the CPU utilization.
const cpuMinutes = 5

// Current returns the machine's recent usage for placement, or nil if it is unknown. engineMemory is the total memory
// that the Docker engine reports. If it differs from this machine's total memory, the engine runs on another machine
// and the measurements do not apply.
func (m *Meter) Current(engineMemory int64) *fsm.NodeUsage {
	m.mu.Lock()
	defer m.mu.Unlock()
	if engineMemory == 0 || engineMemory != m.machine.memAll {
		return nil
	}
	var sum, count float64
	for _, value := range m.cpu.until(m.minute, 1, 0).Series[api.UsageMinutes-cpuMinutes:] {
		if value != nil {
			sum, count = sum+*value, count+1
		}
	}
	if count == 0 {
		return nil
	}
	return &fsm.NodeUsage{Memory: 100 * m.machine.memory / m.machine.memAll, CPU: int64(sum / count)}
}
