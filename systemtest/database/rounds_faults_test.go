//go:build faults

package database

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// round is one fault of a healthy group. primary and standby are nodes of its members.
type round struct {
	*testing.T
	c                *harness.ReplicatedCluster
	writers          *harness.Writers
	primary, standby *harness.Node
}

// docker runs a command on the database container of a node.
func (r round) docker(n *harness.Node, command string, args ...string) {
	harness.DockerFields(r.T, slices.Concat([]string{"--host", r.c.Engine(n), command}, r.c.MemberContainers(r.T, n), args)...)
}

// awaitProtected returns the primary's node. It ignores the database's health, which stays degraded long after repeated crashes.
func (r round) awaitProtected() *harness.Node {
	return r.c.Node(r.c.AwaitReplication(r.T, "three ready members", func(status api.Replication) bool { return status.Protected }).Primary)
}

// resumed returns the time until writes are acknowledged again.
func (r round) resumed() time.Duration { return r.writers.AwaitWrites(r.T, time.Now()) }

func (r round) switchOver(to *harness.Node) time.Duration {
	r.c.AwaitCaughtUp(r.T, to)
	began := time.Now()
	r.c.CLI(r.T, to, "db", "switchover", bank, "--to", to.Name)
	r.resumed()
	return r.writers.LongestPause(began)
}

func (r round) powerCycle(n *harness.Node) time.Duration {
	r.c.PowerOff(r.T, n)
	defer r.c.PowerOn(r.T, n)
	return r.resumed()
}

// rounds inject a fault and undo it. They return how long writes stopped.
var rounds = map[string]func(r round) time.Duration{
	"switchover":           func(r round) time.Duration { return r.switchOver(r.standby) },
	"power-off of primary": func(r round) time.Duration { return r.powerCycle(r.primary) },
	"power-off of standby": func(r round) time.Duration { return r.powerCycle(r.standby) },
	"power-off of primary and leader": func(r round) time.Duration {
		leader := r.c.Leader(r)
		if leader != r.primary {
			r.switchOver(leader)
			r.awaitProtected()
		}
		return r.powerCycle(leader)
	},
	"partition of primary": func(r round) time.Duration {
		r.c.SetConnected(r.T, r.primary, false)
		defer r.c.SetConnected(r.T, r.primary, true)
		return r.resumed()
	},
	"freeze of primary": func(r round) time.Duration {
		// The cluster would undo docker pause at once, and the engine hangs if it meets the start of a health check.
		id, engine := r.c.MemberContainers(r.T, r.primary)[0], r.c.Engine(r.primary)
		r.docker(r.primary, "exec", "bash", "-c", "kill -STOP -1")
		harness.DockerFields(r.T, "--host", engine, "kill", "--signal", "STOP", id)
		pause := r.resumed()
		for _, thaw := range [][]string{{"kill", "--signal", "CONT", id}, {"exec", id, "bash", "-c", "kill -CONT -1"}} {
			if out, err := exec.CommandContext(r.Context(), "docker", append([]string{"--host", engine}, thaw...)...).CombinedOutput(); err != nil {
				r.Logf("the frozen container has been replaced: %s", out)
			}
		}
		return pause
	},
	"kill of primary": func(r round) time.Duration {
		began := time.Now()
		killPrimary(r)
		r.resumed()
		return r.writers.LongestPause(began)
	},
	"power-off of two, and return of one": func(r round) time.Duration {
		r.c.PowerOff(r.T, r.primary)
		defer r.c.PowerOn(r.T, r.primary)
		r.c.PowerOff(r.T, r.standby)
		r.c.PowerOn(r.T, r.standby)
		return r.resumed()
	},
}

// TestSeededRoundsLoseNoCommit plays KONTIKI_ROUNDS rounds on each major version, behind a web application with a connection
// pool. The cluster has the default settings.
func TestSeededRoundsLoseNoCommit(t *testing.T) {
	for _, image := range []string{"postgres", "postgres17"} {
		t.Run(image, func(t *testing.T) {
			if harness.InNamespace(t) {
				playRounds(t, image)
			}
		})
	}
}

func playRounds(t *testing.T, image string) {
	count, err := strconv.Atoi(cmp.Or(os.Getenv("KONTIKI_ROUNDS"), "100"))
	if err != nil {
		t.Fatalf("KONTIKI_ROUNDS: %v", err)
	}
	random := rand.New(rand.NewPCG(harness.RandomSeed(t), 0))
	c := harness.StartReplicated(t, harness.ReplicatedOptions{Image: image, Env: func(n *harness.Node) []string { return n.FaultEnv(t, leaderPoints) }})
	c.AwaitLive(t, c.Deploy(t, harness.ReplicatedApp{Version: "v1", Mode: fsm.PostgresReplicated, DBEnv: supervisorFaultEnv()}))
	c.SQL(t, "CREATE EXTENSION amcheck")
	r := round{T: t, c: c, writers: c.StartWriters(t, 50*time.Millisecond), primary: c.AwaitProtected(t)}
	all := killRounds()
	maps.Copy(all, rounds)
	names, pauses := slices.Sorted(maps.Keys(all)), map[string][]time.Duration{}
	for i := range count {
		if i%len(names) == 0 {
			random.Shuffle(len(names), func(a, b int) { names[a], names[b] = names[b], names[a] })
		}
		name := names[i%len(names)]
		r.standby = c.Others(r.primary)[random.IntN(2)]
		if strings.HasPrefix(name, "kill ") {
			r.restartAtOnce()
		}
		pause := all[name](r)
		pauses[name] = append(pauses[name], pause)
		t.Logf("round %d, %s: writes stopped for %s", i+1, name, pause.Round(100*time.Millisecond))
		c.AwaitReady(t, c.Nodes...)
		r.awaitProtected()
		harness.Await(t, "two streaming standbys", 2*time.Minute, func() error {
			if n := c.SQL(t, "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"); n != "2" {
				return fmt.Errorf("there are %s", n)
			}
			return nil
		})
		r.primary = r.awaitProtected()
		r.writers.Check(t)
	}

	for _, n := range c.Nodes {
		r.docker(n, "exec", "pg_amcheck", "--heapallindexed", "--username", "postgres", "postgres")
	}
	commits, _ := r.writers.Commits()
	t.Logf("none of %d acknowledged commits was lost", len(commits))
	for _, name := range slices.Sorted(maps.Keys(pauses)) {
		slices.Sort(pauses[name])
		t.Logf("%s: median of %d is %s", name, len(pauses[name]), pauses[name][len(pauses[name])/2].Round(100*time.Millisecond))
	}
}
