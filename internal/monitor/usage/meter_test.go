package usage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/api"
	"kontiki/internal/base/testtier"
	"kontiki/internal/engine"
)

// fakeEngine is an engine whose containers use half a core each.
type fakeEngine struct {
	mu    sync.Mutex
	began time.Time
	names []string
	hangs bool
	fails bool
	mute  map[string]bool // containers without statistics
	asked int
}

func (e *fakeEngine) Usage(ctx context.Context) (engine.Usage, error) {
	e.mu.Lock()
	e.asked++
	hangs := e.hangs
	e.mu.Unlock()
	if hangs {
		<-ctx.Done()
		return engine.Usage{}, ctx.Err()
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.fails {
		return engine.Usage{}, errors.New("it is broken")
	}
	out := engine.Usage{Engine: "docker 28.5"}
	for i, name := range e.names {
		u := engine.ContainerUsage{Project: "shop", Deployment: "D" + name, Container: name}
		if !e.mute[name] {
			u.Started, u.Read, u.CPU, u.Memory, u.Cores, u.MemoryLimit = e.began, time.Now(), time.Since(e.began)/2, int64(i+1)<<20, 2, 512<<20
		}
		out.Containers = append(out.Containers, u)
	}
	return out, nil
}

// becomes changes the engine between two polls.
func (e *fakeEngine) becomes(change func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	change()
}

// measured runs a meter in a synctest bubble.
func measured(t *testing.T, e *fakeEngine, then func(m *Meter)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		e.began = time.Now()
		m := New(Config{Node: "n1", Engine: e, Logger: slog.New(slog.DiscardHandler)})
		ctx, cancel := context.WithCancel(t.Context())
		go m.Run(ctx)
		then(m)
		cancel()
		synctest.Wait()
	})
}

// pass advances virtual time and waits until all goroutines are blocked.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// shown formats a series with one character per minute.
func shown(m api.Measured) string {
	out := ""
	for _, v := range m.Series {
		if v == nil {
			out += "."
			continue
		}
		out += "x"
	}
	return out
}

func text(v *float64) string {
	if v == nil {
		return "unknown"
	}
	return strconv.FormatFloat(*v, 'f', -1, 64)
}

func TestMissingSamplesAreGaps(t *testing.T) {
	e := &fakeEngine{names: []string{"a", "b"}}
	measured(t, e, func(m *Meter) {
		pass(6 * time.Second)
		got := m.Report("")
		if len(got.Containers) != 2 || text(got.Containers[0].CPU.Now) != "50" || got.Containers[0].CPU.Limit != 200 || text(got.Containers[1].Memory.Now) != fmt.Sprint(2<<20) || got.Containers[1].Memory.Limit != 512<<20 {
			t.Errorf("after six seconds: %+v", got.Containers)
		}
		if n := got.Nodes[0]; n.Node != "n1" || n.Engine != "docker 28.5" || n.Cores == 0 || n.Memory.Now == nil || *n.Memory.Now <= 0 || *n.Memory.Now > n.Memory.Limit || n.At == 0 {
			t.Errorf("the node is %+v", n)
		}
		pass(5 * time.Minute)
		e.becomes(func() { e.hangs = true })
		pass(3*time.Minute + sampleTimeout)
		got = m.Report("shop")
		before := strings.Repeat(".", 51) + "xxxxxx"
		if s := shown(got.Containers[0].Memory); s != before+"..." || got.Containers[0].Memory.Now != nil || text(got.Containers[0].Memory.Max) != fmt.Sprint(1<<20) {
			t.Errorf("with an engine that hangs the container is %s, now %s", s, text(got.Containers[0].Memory.Now))
		}
		if s := shown(got.Nodes[0].Memory); s != before+"xxx" {
			t.Errorf("with an engine that hangs the node is %s: it does not wait for that", s)
		}
		e.becomes(func() { e.hangs, e.mute = false, map[string]bool{"b": true} })
		pass(2 * time.Minute)
		got = m.Report("")
		if a, b := shown(got.Containers[0].CPU), shown(got.Containers[1].CPU); a != before[2:]+"....x" || b != before[2:]+"....." {
			t.Errorf("when it answers again, of one container only:\n%s\n%s", a, b) // CPU usage requires two samples
		}
		e.becomes(func() { e.names = []string{"b"} })
		pass(time.Minute)
		if got := m.Report("").Containers; len(got) != 1 || got[0].Container != "b" {
			t.Errorf("a container that ended is still told of: %+v", got)
		}
		e.becomes(func() { e.fails = true })
		pass(time.Minute)
		if got := m.Report("").Containers; len(got) != 1 {
			t.Errorf("an engine that fails has no containers: %+v", got)
		}
		if got := m.Report("blog").Containers; len(got) != 0 {
			t.Errorf("another project has %+v", got)
		}
		e.becomes(func() { e.fails, e.names = false, nil })
		pass(61 * time.Minute)
		if len(m.boxes) != 0 {
			t.Errorf("an hour after they ended %d containers are remembered", len(m.boxes))
		}
	})
}

func TestHistoryIsLimitedToOneHour(t *testing.T) {
	testtier.Slow(t)
	e := &fakeEngine{}
	for i := range maxSamples + 5 {
		e.names = append(e.names, fmt.Sprintf("%04d", i))
	}
	measured(t, e, func(m *Meter) {
		pass(3 * time.Hour)
		got := m.Report("")
		if len(got.Containers) != maxSamples {
			t.Errorf("%d containers are remembered", len(got.Containers))
		}
		c := got.Containers[len(got.Containers)-1]
		if len(c.CPU.Series) != api.UsageMinutes || text(c.CPU.Series[0]) != "50" || text(c.CPU.Max) != "50" {
			t.Errorf("after three hours a container has %s", shown(c.CPU))
		}
		if e.asked != 3*60+2 {
			t.Errorf("in three hours the engine was asked %d times", e.asked)
		}
	})
}

func TestMachineUtilization(t *testing.T) {
	at := time.Unix(1_700_000_000, 0)
	before := machine{at: at, busy: 100, all: 1000}
	for _, row := range []struct {
		now  machine
		want float64
		ok   bool
	}{
		{machine{at: at.Add(time.Minute), busy: 130, all: 1120}, 25, true},
		{machine{at: at.Add(time.Minute), busy: 90, all: 1120}, 0, false},  // it was restarted
		{machine{at: at.Add(time.Minute), busy: 100, all: 1000}, 0, false}, // nothing was counted
		{machine{at: at.Add(time.Hour), busy: 130, all: 1120}, 0, false},   // too old to describe the last minute
	} {
		if got, ok := row.now.since(before); got != row.want || ok != row.ok {
			t.Errorf("%+v: %v, %v", row.now, got, ok)
		}
	}
}
