// Package volume tests volumes: snapshots, restores, moves, failover, the trash and backups.
package volume

import (
	"testing"

	"kontiki/systemtest/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
