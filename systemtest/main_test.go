package systemtest

import (
	"testing"

	"kontiki/systemtest/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
