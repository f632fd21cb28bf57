//go:build faults

package access

import (
	"testing"

	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/released"
)

// Newer engines resolve names and IDs differently, in each of their two image stores.
func TestImageAccessOnNewerEngines(t *testing.T) {
	for name, containerd := range map[string]bool{"classic store": false, "containerd store": true} {
		t.Run(name, func(t *testing.T) {
			checkImageAccess(t, dockertest.StartRelease(t, dockertest.Forky, containerd).Host, "")
		})
	}
}

func TestImageAccessAfterAnUpgrade(t *testing.T) {
	checkImageAccess(t, dockertest.Start(t).Host, released.Second.Binary(t))
}
