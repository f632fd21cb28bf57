// Package demo demonstrates fault tolerance, using child processes of the running program as nodes. It redeploys a site
// (and containers, if a Docker engine is available) under continuous load, and kills the leader partway through.
// Package cmd prints the demo's progress and results.
//
// A run uses one goroutine, plus the goroutines of its probes, which stop when the run ends.
package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"kontiki/client"
	"kontiki/pki"
)

const (
	siteProject = "drift"
	firstNodes  = 3               // initial cluster size
	runLimit    = 6 * time.Minute // the demo fails after this time
)

// Config configures a demo run.
type Config struct {
	Engine   string                           // engine that serves the site: embedded, docker or auto
	Compose  string                           // folder of the example Compose application, with its program built; "" to skip that stage
	Keep     bool                             // leave the cluster running
	Progress func(format string, args ...any) // prints progress
	Report   func(Report) error               // receives the results before they are checked
	Usable   func(ctx context.Context) error  // returns an error if containers cannot run here
	// AwaitNetworkRemoval waits until the node with that data directory has removed its project network.
	AwaitNetworkRemoval func(ctx context.Context, dataDir string) error
}

// Run runs the demo. With cfg.Keep it returns how to reach the running cluster. After an error everything is cleaned
// up.
func Run(ctx context.Context, cfg Config) (*Kept, error) {
	dir, err := os.MkdirTemp("", "kontiki-demo-")
	if err != nil {
		return nil, fmt.Errorf("failed to create temporary directory: %w", err)
	}
	s := &demoRun{cfg: cfg, dir: dir, started: time.Now()}
	if err := s.run(ctx); err != nil || !cfg.Keep {
		s.end(err)
		return nil, err
	}
	return s.kept(), nil
}

// demoRun is one run of the demo.
type demoRun struct {
	cfg            Config
	dir            string
	started        time.Time
	nodes          []*process // the three initial nodes, then the node with the Docker engine
	token, ca      string
	versions       [2]version
	probe          *probe // for the site
	containerStage containerStage
	secure         secure
	postgres       postgres
	result         result
	silent         bool // the demo ran to completion, so do not print the nodes' logs
}

func (s *demoRun) run(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, runLimit)
	defer cancel()
	for _, act := range []func(context.Context) error{s.startMirror, s.startCluster, s.deployFirst, s.redeploy, s.restartKilled, s.checkMirror, s.containers, s.serveDomain, s.verify} {
		if err := act(ctx); err != nil {
			return err
		}
	}
	s.silent = true
	return s.checkResults()
}

// progress prints a progress message with the elapsed time.
func (s *demoRun) progress(format string, args ...any) {
	s.cfg.Progress("%6.2fs  %s", time.Since(s.started).Seconds(), fmt.Sprintf(format, args...))
}

// end stops the demo's processes and removes its files. After a failure it prints the nodes' last log lines.
func (s *demoRun) end(failure error) {
	for _, p := range s.probes() {
		p.stop()
	}
	s.clearEngine()
	for _, p := range s.nodes {
		p.end()
	}
	if err := s.secure.end(); err != nil {
		s.cfg.Progress("the test CA's DNS server: %v", err)
	}
	if err := s.postgres.end(); err != nil {
		s.cfg.Progress("could not remove %s (%v)", s.postgres.server.Dir(), err)
	}
	if failure != nil && !s.silent {
		for _, p := range s.nodes {
			s.cfg.Progress("last log lines of %s:\n%s", p.name, p.lastLines(8))
		}
	}
	if err := os.RemoveAll(s.dir); err != nil {
		s.cfg.Progress("could not remove %s (%v)", s.dir, err)
	}
}

// probes returns the probes that have been started.
func (s *demoRun) probes() []*probe {
	return slices.DeleteFunc([]*probe{s.probe, s.containerStage.probe}, func(p *probe) bool { return p == nil })
}

// clearEngine deletes the projects, so that nothing is left in an external Docker engine.
func (s *demoRun) clearEngine() {
	if s.token == "" || s.cfg.Engine == "embedded" && s.containerStage.node == nil {
		return
	}
	c, err := s.client(s.nodes...)
	if err == nil {
		err = c.ClearProjects(context.Background())
	}
	if n := s.containerStage.node; err == nil && n != nil {
		err = s.cfg.AwaitNetworkRemoval(context.Background(), n.dir)
	}
	if err != nil {
		s.cfg.Progress("containers and images may be left in the Docker engine: %v", err)
		return
	}
	s.progress("removed the demo's containers and images from the Docker engine")
}

func (s *demoRun) client(nodes ...*process) (*client.Client, error) {
	var servers []string
	for _, p := range nodes {
		servers = append(servers, "https://"+p.api)
	}
	return client.New(client.Config{Addresses: servers, Token: s.token, Patience: 15 * time.Second,
		TLS: pki.PinnedTLS(s.ca, errors.New("the node belongs to another cluster"))})
}
