// Package access tests secrets, HTTPS, exec and the isolation of projects.
package access

import (
	"testing"

	"kontiki/systemtest/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
