//go:build linux

package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/loopback"
	"kontiki/internal/config/contexts"
	"kontiki/node"
)

// devToken is the file in the data directory that stores the token of a --dev cluster. Other clusters do not store
// their token.
const devToken = "dev-token"

// runDev runs a single-node development cluster. Without --data it uses a temporary directory and removes it on exit.
func (s *serverCmd) runDev(ctx context.Context) (err error) {
	// Take the lock first, so that commands that are run during startup wait for this node.
	if s.devLock, err = s.app.Contexts().LockDev(); err != nil {
		s.app.Notice("other commands will not find this node automatically: %v", err)
	}
	defer s.devLock.Release()
	defer context.AfterFunc(ctx, s.devLock.Release)() // release the lock as soon as shutdown begins
	if err := s.node.load(); err != nil {
		return err
	}
	s.node.SetDefault("log_level", "warn")
	cfg, err := s.node.config()
	if err != nil {
		return err
	}
	// The user did not choose an engine. Serve static sites without a container, so that the first deployment is fast.
	if s.node.Origin("engine") == "engine" {
		if cfg.Engine, cfg.EmbeddedSites = node.EngineDocker, true; node.EngineUsable(ctx, cfg.DockerHost) != nil {
			cfg.Engine = node.EngineEmbedded
		}
	}
	kept := cfg.DataDir
	if kept == "" {
		dir, err := os.MkdirTemp("", "kontiki-dev-")
		if err != nil {
			return fmt.Errorf("failed to create temporary directory: %w", err)
		}
		defer func() {
			if removeErr := os.RemoveAll(dir); err == nil && removeErr != nil {
				err = fmt.Errorf("failed to remove temporary directory: %w", removeErr)
			}
		}()
		cfg.DataDir = filepath.Join(dir, "data")
	}
	out, err := s.prepareDev(ctx, &cfg)
	if err != nil {
		return cli.ConfigError(err)
	}
	out.Data = kept
	cfg.EngineHint = "stop this development node and restart it with kontiki server --dev --engine docker"
	if kept != "" {
		cfg.EngineHint += " --data " + kept
	}
	s.node.WarnMissing(cfg.Logger)
	n, err := node.Open(ctx, cfg)
	if errs.CodeOf(err) == errs.IdentityMismatch && kept != "" {
		return cli.Usage("use the running cluster (see kontiki status), or stop it before starting a new one", "the cluster in %s is already running: %s", kept, errs.From(err).Message)
	}
	if err != nil {
		return cli.ConfigError(err)
	}
	err = s.serve(ctx, n, cfg, out)
	if kept == "" && cfg.Engine == node.EngineDocker {
		err = cmp.Or(err, removeDevContainers(context.WithoutCancel(ctx), cfg))
	}
	return err
}

// removeDevContainers removes what a stopped temporary node has left on its engine, such as the project network.
func removeDevContainers(ctx context.Context, cfg node.Config) error {
	found, err := node.OpenCleanup(ctx, node.CleanupOptions{Config: cfg})
	if err != nil {
		return err
	}
	return errors.Join(found.Run(ctx, true), found.Close())
}

// prepareDev creates the cluster or loads the existing one, and chooses its addresses.
func (s *serverCmd) prepareDev(ctx context.Context, cfg *node.Config) (out Info, err error) {
	id, err := node.LoadIdentity(cfg.DataDir)
	if err != nil && errs.CodeOf(err) != errs.NotFound {
		return out, err
	}
	tokenFile := filepath.Join(cfg.DataDir, devToken)
	if err == nil {
		token, err := os.ReadFile(tokenFile)
		if errors.Is(err, fs.ErrNotExist) {
			return out, cli.Usage("start the node without --dev, or specify another folder", "%s is the data directory of node %s, which was not created with --dev", cfg.DataDir, id.NodeID)
		}
		if err != nil {
			return out, fmt.Errorf("failed to read the token of the cluster: %w", err)
		}
		return Info{Cluster: id.ClusterID, Node: id.NodeID, Token: strings.TrimSpace(string(token)), fingerprint: id.Fingerprint}, devAddresses(cfg, id)
	}
	if err := devAddresses(cfg, id); err != nil {
		return out, err
	}
	created, err := node.Init(ctx, node.InitOptions{Config: *cfg, NodeID: cmp.Or(s.node.Text("node"), "dev"),
		Configure: func(s *fsm.Settings) { s.IsolateProjects, s.RevealVariables = true, true }})
	if err != nil {
		return out, err
	}
	return Info{Cluster: created.ClusterID, Node: created.NodeID, Token: created.Token, fingerprint: created.Fingerprint}, disk.Replace(tokenFile, []byte(created.Token+"\n"))
}

// devAddresses fills in the unset addresses. It prefers the previous address, then the default loopback port, then any
// free port.
func devAddresses(cfg *node.Config, id node.Identity) error {
	addresses := []struct {
		at            *string
		before, usual string
	}{
		{&cfg.APIAddr, id.APIAddr, node.DefaultAPIAddr}, {&cfg.ClusterAddr, id.ClusterAddr, node.DefaultClusterAddr},
		{&cfg.IngressAddr, id.IngressAddr, node.DefaultIngressAddr}, {&cfg.IngressTLSAddr, id.IngressTLSAddr, node.DefaultIngressTLSAddr},
	}
	taken := map[string]bool{}
	for _, a := range addresses {
		taken[portOf(*a.at)] = true
	}
	for _, a := range addresses {
		if *a.at != "" {
			continue
		}
		for _, address := range []string{a.before, "127.0.0.1" + a.usual} {
			free, err := isFree(address, taken)
			if err != nil {
				return err
			}
			if free {
				*a.at = address
				break
			}
		}
		if *a.at == "" {
			var err error
			if *a.at, err = loopback.Address(); err != nil {
				return err
			}
		}
		taken[portOf(*a.at)] = true
	}
	return nil
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address) // port is "" if the address has none
	return port
}

// isFree reports whether the port of address is unused, and if so reserves it for this process.
func isFree(address string, taken map[string]bool) (bool, error) {
	port, err := strconv.Atoi(portOf(address))
	if err != nil || port == 0 || taken[portOf(address)] {
		return false, nil
	}
	held, err := loopback.Take(port)
	return held != "", err
}

// printDevUsage prints how to use a --dev node.
func (s *serverCmd) printDevUsage(out Info) error {
	if out.Data == "" {
		s.app.Say("\nThis is a temporary cluster: everything in it is removed when you stop it (Ctrl-C).")
	} else {
		s.app.Say("\nThis cluster is stored in %s: run the same command to resume it.", out.Data)
	}
	if out.Context != "" {
		s.app.Say("While it runs, your kontiki commands connect to it automatically. Other users and scripts need these variables:")
	}
	server, ca := "http://"+out.API, ""
	// The token of a persistent cluster outlives this process. Use HTTPS, so that the token is never sent to another
	// program that later listens on the port.
	if out.Data != "" {
		server, ca = "https://"+out.API, "\n  export KONTIKI_CA="+out.fingerprint
	}
	s.app.Say(`
  export KONTIKI_SERVER=%s
  export KONTIKI_TOKEN=%s%s

  next: kontiki deploy ./site --project hello`, server, out.Token, ca)
	return nil
}

// serveDev runs the node and announces it once it is ready. On shutdown of a temporary cluster it deletes all projects
// first, because their containers would outlive the data directory.
func (s *serverCmd) serveDev(ctx context.Context, n *node.Node, out Info) error {
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	announced := make(chan error, 1)
	go func() {
		err := client.Await(running, "the node to be ready", func(context.Context) (bool, error) {
			err := n.Ready()
			return err == nil, err
		})
		if err == nil {
			err = s.announce(out)
		}
		if err != nil {
			stop()
		}
		announced <- err
	}()
	cleared := make(chan error, 1)
	clear := context.AfterFunc(ctx, func() {
		if out.Data == "" && n.Ready() == nil {
			cleared <- s.clear(running, n, out)
		} else {
			cleared <- nil // nothing was deployed, or the cluster is persistent
		}
		stop()
	})
	err := n.Run(running)
	stop()
	if err = cmp.Or(err, <-announced); clear() || err != nil {
		return err
	}
	return <-cleared
}

// announce publishes the node's context for other commands and prints how to use it.
func (s *serverCmd) announce(out Info) error {
	out.API = reachable(out.API, "127.0.0.1")
	out.Context = s.devLock.File
	if err := s.devLock.Publish(contexts.Context{Servers: []string{"https://" + out.API}, Token: out.Token, CA: out.fingerprint}); err != nil {
		return err
	}
	return s.print(out)
}

// clear deletes all projects of a temporary node and waits until they are gone.
func (s *serverCmd) clear(ctx context.Context, n *node.Node, out Info) error {
	c, err := contexts.Context{Servers: []string{"http://" + out.API}, Token: out.Token}.Client(time.Second)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.ClearProjects(ctx); err != nil {
		return fmt.Errorf("failed to remove deployed projects (containers have the label kontiki.cluster=%s): %w", out.Cluster, err)
	}
	return n.AwaitNetworkRemoval(ctx)
}
