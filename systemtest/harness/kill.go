package harness

import (
	"strings"
	"testing"
	"time"
)

// OnLeader reports whether the leader reaches the point.
func OnLeader(point string) bool { return strings.HasPrefix(point, "reconcile.") }

// Injector creates the fault for a case.
type Injector func(t *testing.T, c *Cluster, executor *Node, point string) Fault

// KillExecutor kills the node that reaches the point.
func KillExecutor(t *testing.T, c *Cluster, executor *Node, point string) Fault {
	if OnLeader(point) {
		executor = c.Leader(t)
	}
	return KillAt(t, executor, point)
}

// KillLeader kills the leader while the executor is at the point.
func KillLeader(t *testing.T, c *Cluster, executor *Node, point string) Fault {
	leader := c.Leader(t)
	f := KillAt(t, leader, point)
	if !diesItself(point) {
		f = killWhileAt(t, executor, leader, point)
	}
	f.Executor = executor
	return f
}

// KillOrHold returns a node's action at a point in cases that kill the leader.
func KillOrHold(point string) string {
	if diesItself(point) {
		return "kill"
	}
	return "hold"
}

// KillAt returns a fault that kills a node at a point.
func KillAt(t *testing.T, victim *Node, point string) Fault {
	return Fault{Executor: victim,
		Arm:     func() { victim.Arm(t, point) },
		Inject:  func() { victim.AwaitFired(t, point); victim.AwaitEnd(t, 10*time.Second); victim.noteBlobs(t, point) },
		Restart: func() { victim.Start(t) },
	}
}

// diesItself reports whether the leader reaches the point itself, and is killed there.
func diesItself(point string) bool {
	return OnLeader(point) || strings.HasPrefix(point, "cluster.store.")
}

// killWhileAt returns a fault that kills the leader while the executor is held at a point.
func killWhileAt(t *testing.T, executor, leader *Node, point string) Fault {
	return Fault{Executor: executor,
		Arm:     func() { executor.Arm(t, point) },
		Inject:  func() { executor.AwaitFired(t, point); leader.Kill(t); executor.Touch(t, point, "release") },
		Restart: func() { leader.Start(t) },
	}
}
