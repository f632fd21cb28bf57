package harness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"kontiki/internal/engine/docker/dockertest"
)

// InNamespace is dockertest.InNamespace, with one build of the binary for all such tests.
func InNamespace(t *testing.T) bool {
	t.Helper()
	RunDir(t) // skips the test if -short is set
	path, err := Binary()
	if err != nil {
		t.Fatal(err)
	}
	return dockertest.InNamespace(t, "KONTIKI_BINARY="+path)
}

// WithOwnEngine is InNamespace for a parallel test whose default engine is a private one. A project network changes its engine's firewall.
func WithOwnEngine(t *testing.T) bool {
	t.Helper()
	t.Parallel()
	if !InNamespace(t) {
		return false
	}
	// t.Setenv rejects parallel tests, but this process runs no other test.
	if err := os.Setenv("DOCKER_HOST", new(dockertest.Namespace).StartEngine(t, "").Host); err != nil {
		t.Fatal(err)
	}
	return true
}

// placeOn runs the node on a host of a test that is InNamespace. Nodes on one host use different ports.
func (c *Cluster) placeOn(n *Node, h *dockertest.Namespace) {
	base := 7400
	for _, other := range c.Nodes {
		if strings.HasPrefix(other.ClusterAddr, h.Addr.String()+":") {
			base += 100
		}
	}
	at := func(port int) string { return fmt.Sprint(h.Addr, ":", base+port) }
	n.Enter, n.Ports = h.Enter(), Ports{at(1), at(0), at(80), at(43)}
}

// dropPrivileges runs the node as the package does: as a user who may use the engine, without capabilities.
func (n *Node) dropPrivileges(t *testing.T, engine string) {
	t.Helper()
	const user = 64000
	program, err := Binary()
	socket := strings.TrimPrefix(engine, "unix://")
	var stat syscall.Stat_t
	err = errors.Join(err, os.Chown(n.Dir, user, user), os.Chown(filepath.Join(n.Dir, "faults"), user, user), syscall.Stat(socket, &stat))
	for _, path := range []string{n.Dir, socket, program} {
		if dir := filepath.Dir(path); strings.HasPrefix(filepath.Base(dir), "kontiki-") { // created by a test
			err = errors.Join(err, os.Chmod(dir, 0o711))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	n.Enter = append(n.Enter, "setpriv", fmt.Sprint("--reuid=", user), fmt.Sprint("--regid=", user), fmt.Sprint("--groups=", stat.Gid), "--no-new-privs", "--pdeathsig=keep")
}

// SeparateHosts returns the options for unprivileged nodes that each have their own host and engine.
func SeparateHosts(t *testing.T, count int) Options {
	t.Helper()
	o := Options{Unprivileged: true}
	o.addHosts(t, count)
	return o
}

// StartHosts starts three nodes that each have their own host and engine.
func StartHosts(t *testing.T, o Options) (*LinkedCluster, []*dockertest.Daemon) {
	t.Helper()
	daemons := o.addHosts(t, 3)
	return &LinkedCluster{Cluster: StartCluster(t, 3, o), Hosts: o.Hosts, Engines: o.Engines, App: AppImage(t, "none", o.Engines...)}, daemons
}

func (o *Options) addHosts(t *testing.T, count int) (daemons []*dockertest.Daemon) {
	t.Helper()
	for range count {
		h := dockertest.NewHost(t)
		d := h.StartEngine(t, "")
		daemons, o.Hosts, o.Engines = append(daemons, d), append(o.Hosts, h), append(o.Engines, d.Host)
	}
	return daemons
}

// OnDocker configures a node to use a Docker engine. The cluster's objects are removed from the engine when the test
// ends.
func (c *Cluster) OnDocker(t *testing.T, n *Node, host string) {
	t.Helper()
	if host == "" {
		host = os.Getenv("DOCKER_HOST")
	}
	if host == "" {
		host = "unix:///var/run/docker.sock"
	}
	n.Engine = []string{"--engine", "docker", "--docker-host", host}
	c.onEnd(t, func(t *testing.T) {
		n.End(t)
		for _, other := range c.Nodes {
			if slices.Equal(other.Engine, n.Engine) { // it would recreate its containers while they are being removed
				other.End(t)
			}
		}
		if c.ID != "" {
			dockertest.Clear(t, host, c.ID)
		}
	})
}

// SharedEngine configures three nodes that share the default Docker engine.
var SharedEngine = []string{"", "", ""}
