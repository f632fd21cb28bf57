//go:build linux && faults

package postgres

import (
	"cmp"
	"os"
	"slices"
	"strconv"
	"testing"

	"kontiki/internal/engine/docker/dockertest"
)

var allRounds = []round{powerOff, partition, isolation, freeze, crash, falseAlarm, standbyRestart, twoDown, standbysDown, allRestart, staleTail, candidateDies, switchover, replacement}

// TestSeededRounds plays KONTIKI_ROUNDS rounds, each kind equally often.
func TestSeededRounds(t *testing.T) {
	if !dockertest.InNamespace(t) {
		return
	}
	n, err := strconv.Atoi(cmp.Or(os.Getenv("KONTIKI_ROUNDS"), "100"))
	must(t, err)
	c, rounds := startCluster(t, unpack(t)), slices.Clone(allRounds)
	for i := range n {
		if i%len(rounds) == 0 {
			c.rand.Shuffle(len(rounds), func(i, j int) { rounds[i], rounds[j] = rounds[j], rounds[i] })
		}
		c.play(rounds[i%len(rounds)])
	}
	c.finish()
}
