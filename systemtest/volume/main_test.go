// Package volume tests volumes: snapshots, restores, moves, failover, the trash and backups.
package volume

import (
	"testing"

	"kontiki/systemtest/harness"
)

var twoNodes = harness.SharedCluster{Nodes: 2, Options: harness.Options{Engines: harness.SharedEngine, Race: true, Settings: harness.SlowNodeAway}}

func TestMain(m *testing.M) { harness.Main(m) }
