package docker

import (
	"testing"

	"kontiki/internal/engine/docker/daemon"
	"kontiki/internal/engine/docker/dockertest"
)

// The engine resets the exit code when the container restarts. The node gets it from events, including past ones.
func TestSystemTheLastExitOfARunningContainerIsKnown(t *testing.T) {
	t.Parallel()
	for _, watchFirst := range []bool{true, false} {
		e := open(t)
		d := e.deploy(t, serving)
		inst := e.ensureApp(t, d, nil)
		if watchFirst {
			e.watchAll(t)
		}
		dockertest.Kill(t, "", inst.Container)
		eventually(t, "it has exited", func() bool { return daemon.Ended(e.onlyOf(t, d).State) })
		if !watchFirst {
			e.watchAll(t)
		}
		e.ensureApp(t, d, nil)
		eventually(t, "its exit code is known while it runs", func() bool {
			states, err := e.Containers(t.Context())
			return err == nil && len(states) == 1 && states[0].Running && states[0].LastExit == "container exited with code 137"
		})
	}
}
