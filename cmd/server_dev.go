package cmd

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
	"kontiki/errs"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/loopback"
	"kontiki/node"
)

// devToken is the file in a data directory that keeps the token of a --dev cluster. Other clusters have none: their token is shown once.
const devToken = "dev-token"

// runDev runs a cluster of one node to play with. Without a data directory it has a temporary one, which it removes at the end.
func (s *serverCmd) runDev(ctx context.Context) (err error) {
	// First of all: a command that is given while the node starts is for this node.
	if s.place, err = s.app.claimDev(); err != nil {
		s.app.notice("other commands do not find this node by themselves: %v", err)
	}
	defer s.place.retract()
	defer context.AfterFunc(ctx, s.place.retract)() // before the node ends
	if err := s.node.load(); err != nil {
		return err
	}
	s.node.prefer("engine", node.EngineEmbedded)
	s.node.prefer("log_level", "warn")
	cfg, err := s.node.config()
	if err != nil {
		return err
	}
	kept := cfg.DataDir
	if kept == "" {
		dir, err := os.MkdirTemp("", "kontiki-dev-")
		if err != nil {
			return fmt.Errorf("make temporary directory: %w", err)
		}
		defer func() {
			if removeErr := os.RemoveAll(dir); err == nil && removeErr != nil {
				err = fmt.Errorf("remove temporary directory: %w", removeErr)
			}
		}()
		cfg.DataDir = filepath.Join(dir, "data")
	}
	out, err := s.beginDev(ctx, &cfg)
	if err != nil {
		return configError(err)
	}
	out.Data = kept
	cfg.EngineHint = "stop this --dev node, and start it on Docker: kontiki server --dev --engine docker"
	if kept != "" {
		cfg.EngineHint += " --data " + kept
	}
	s.node.askAgain(cfg)
	n, err := node.Open(ctx, cfg)
	if errs.CodeOf(err) == errs.IdentityMismatch && kept != "" {
		return usage("use it, or stop it first: kontiki status", "the cluster in %s runs already: %s", kept, errs.From(err).Message)
	}
	if err != nil {
		return configError(err)
	}
	return s.serve(ctx, n, cfg, out)
}

// beginDev makes the cluster, or finds the one that was kept, and chooses its addresses.
func (s *serverCmd) beginDev(ctx context.Context, cfg *node.Config) (out serverAnswer, err error) {
	id, err := node.LoadIdentity(cfg.DataDir)
	if err != nil && errs.CodeOf(err) != errs.NotFound {
		return out, err
	}
	tokenFile := filepath.Join(cfg.DataDir, devToken)
	if err == nil {
		token, err := os.ReadFile(tokenFile)
		if errors.Is(err, fs.ErrNotExist) {
			return out, usage("start it without --dev, or name another folder", "%s has node %s, which was not made with --dev", cfg.DataDir, id.NodeID)
		}
		if err != nil {
			return out, fmt.Errorf("read the token of the cluster: %w", err)
		}
		return serverAnswer{Cluster: id.ClusterID, Node: id.NodeID, Token: strings.TrimSpace(string(token)), fingerprint: id.Fingerprint}, devAddresses(cfg, id)
	}
	if err := devAddresses(cfg, id); err != nil {
		return out, err
	}
	made, err := node.Init(ctx, node.InitOptions{Config: *cfg, NodeID: cmp.Or(s.node.text("node"), "dev")})
	if err != nil {
		return out, err
	}
	return serverAnswer{Cluster: made.ClusterID, Node: made.NodeID, Token: made.Token, fingerprint: made.Fingerprint}, disk.Replace(tokenFile, []byte(made.Token+"\n"))
}

// devAddresses fills in the addresses that nobody chose: those of before, else the usual ports of this machine's loopback, where they are free.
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
	_, port, _ := net.SplitHostPort(address) // "" for none
	return port
}

// isFree reports whether nobody has an address's port, and holds it for this process then.
func isFree(address string, taken map[string]bool) (bool, error) {
	port, err := strconv.Atoi(portOf(address))
	if err != nil || port == 0 || taken[portOf(address)] {
		return false, nil
	}
	held, err := loopback.Take(port)
	return held != "", err
}

// sayDev says how to use a --dev node.
func (s *serverCmd) sayDev(out serverAnswer) error {
	if out.Data == "" {
		s.app.say("\nThis is a temporary cluster: everything in it is removed when you stop it (Ctrl-C).")
	} else {
		s.app.say("\nThis cluster is kept in %s: the same command goes on with it.", out.Data)
	}
	if out.Context != "" {
		s.app.say("While it runs, your commands in all shells use it. For other users and for scripts:")
	}
	server, ca := "http://"+out.API, ""
	if out.Data != "" { // the token outlives the process: nobody else who listens there later may get it
		server, ca = "https://"+out.API, "\n  export KONTIKI_CA="+out.fingerprint
	}
	s.app.say(`
  export KONTIKI_SERVER=%s
  export KONTIKI_TOKEN=%s%s

  next: kontiki deploy ./site --project hello`, server, out.Token, ca)
	return nil
}

// serveDev announces the node only when it can be used: somebody waits for it. When it is told to end it removes all
// projects first, unless they are kept: what is on the engine would outlive its directory.
func (s *serverCmd) serveDev(ctx context.Context, n *node.Node, out serverAnswer) error {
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
			cleared <- s.clear(running, out)
		} else {
			cleared <- nil // nothing has been deployed, or it is kept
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

// announce has the user's other commands find the node, and says how to use it.
func (s *serverCmd) announce(out serverAnswer) error {
	out.API = reachable(out.API, "127.0.0.1")
	out.Context = s.place.file
	if err := s.place.publish(access{servers: []string{"https://" + out.API}, token: out.Token, ca: out.fingerprint}); err != nil {
		return err
	}
	return s.print(out)
}

// clear removes all projects of a throw-away node and waits until that is done.
func (s *serverCmd) clear(ctx context.Context, out serverAnswer) error {
	c, err := access{servers: []string{"http://" + out.API}, token: out.Token}.client(time.Second)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.ClearProjects(ctx); err != nil {
		return fmt.Errorf("remove what was deployed (containers have the label kontiki.cluster=%s): %w", out.Cluster, err)
	}
	return nil
}
