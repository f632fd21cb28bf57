// Package database tests replicated PostgreSQL.
package database

import (
	"testing"

	"kontiki/systemtest/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
