package cluster

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// pair returns both ends of a connection from a to b.
func pair(t *testing.T, m *MemoryNetwork) (a, b *MemoryNode, here, far net.Conn) {
	t.Helper()
	a, b = m.Node("a"), m.Node("b")
	here, err := a.dial(t.Context(), "b", protoHTTP)
	if err != nil {
		t.Fatal(err)
	}
	if far, err = b.HTTP().Accept(); err != nil {
		t.Fatal(err)
	}
	return a, b, here, far
}

func mustWrite(t *testing.T, c net.Conn, text string) {
	t.Helper()
	if _, err := c.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
}

// wantRead checks what arrives within a second. "" means that nothing should arrive.
func wantRead(t *testing.T, c net.Conn, want string) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(time.Second)) // cannot fail
	p := make([]byte, 100)
	n, err := c.Read(p)
	if string(p[:n]) != want || (err != nil) != (want == "") {
		t.Fatalf("read %q, %v; want %q", p[:n], err, want)
	}
}

func TestAPausedNodeLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMemoryNetwork()
		a, b, here, far := pair(t, m)
		defer func() { _, _ = a.Close(), b.Close() }()
		mustWrite(t, here, "before ")
		m.Pause("a")
		wantRead(t, far, "before ") // already sent before the pause
		mustWrite(t, here, "in the ")
		mustWrite(t, here, "pause")
		_ = here.Close() // cannot fail
		wantRead(t, far, "")
		m.Continue("a")
		wantRead(t, far, "in the pause")
		if _, err := far.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Fatalf("after all of it: %v", err)
		}
	})
}

// Data that arrives during a pause is read afterwards, even though the read deadline has passed.
func TestAPausedReaderGetsWhatArrived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMemoryNetwork()
		a, b, here, far := pair(t, m)
		defer func() { _, _ = a.Close(), b.Close() }()
		m.Pause("b")
		got := make(chan string, 1)
		go func() {
			_ = far.SetReadDeadline(time.Now().Add(time.Second)) // cannot fail
			p := make([]byte, 100)
			n, err := far.Read(p)
			got <- string(p[:n])
			if err != nil {
				t.Error(err)
			}
		}()
		mustWrite(t, here, "hello")
		time.Sleep(time.Minute)
		select {
		case text := <-got:
			t.Fatalf("it reads %q while it is paused", text)
		default:
		}
		m.Continue("b")
		if text := <-got; text != "hello" {
			t.Fatalf("it reads %q", text)
		}
	})
}

// Killing a paused node closes its connections and drops its unsent data. Its replacement is not paused.
func TestAPausedNodeIsKilled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMemoryNetwork()
		a, b, here, far := pair(t, m)
		defer func() { _ = b.Close() }()
		m.Pause("a")
		mustWrite(t, here, "never sent")
		held := make(chan error, 1)
		go func() { _, err := a.Hold(); held <- err }()
		synctest.Wait()
		_ = a.Close() // cannot fail
		if err := <-held; !errors.Is(err, net.ErrClosed) {
			t.Errorf("what was held goes on: %v", err)
		}
		if n, err := far.Read(make([]byte, 10)); n != 0 || !errors.Is(err, io.EOF) {
			t.Errorf("%d bytes, %v", n, err)
		}
		again := m.Node("a")
		defer func() { _ = again.Close() }()
		if held, err := again.Hold(); held || err != nil {
			t.Errorf("the next process is held: %v, %v", held, err)
		}
	})
}

// Connections to a paused node are accepted, but its own dials block.
func TestDialingAndPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMemoryNetwork()
		a, b, _, _ := pair(t, m)
		defer func() { _, _ = a.Close(), b.Close() }()
		m.Pause("b")
		if _, err := a.dial(t.Context(), "b", protoHTTP); err != nil {
			t.Error(err)
		}
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := b.dial(short, "a", protoHTTP); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a paused node dials: %v", err)
		}
		m.Continue("b")
		if held, err := b.Hold(); held || err != nil {
			t.Errorf("held %v, %v", held, err)
		}
	})
}

// A paused leader that resumes learns of the new leader and follows it, without undoing anything.
func TestAPausedLeaderIsReplacedAndFollows(t *testing.T) {
	simulate(t, func(t *testing.T, g *group) {
		old := g.leader()
		g.propose(old, "before")
		g.memory.Pause(old.id)
		late := make(chan error, 1)
		go func() { _, err := old.Propose(soon(t), command("late")); late <- err }()
		g.until("another one leads", func() bool { n := g.leader(); return n != nil && n != old })
		next := g.leader()
		g.propose(next, "meanwhile")
		g.memory.Continue(old.id)
		if err := <-late; err != nil {
			t.Errorf("what it was given in its pause is not committed after it: %v", err)
		}
		g.until("it follows", func() bool { return old.machine.has("meanwhile") && old.machine.has("late") })
		g.agree([]string{"before", "meanwhile", "late"})
	})
}
