//go:build linux

package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/static"
)

type serveCmd struct {
	app    *cli.App
	root   string
	listen string
	trust  bool
	check  string
}

func newServe(a *cli.App) *cobra.Command {
	s := &serveCmd{app: a}
	c := &cobra.Command{
		Use: "serve", Short: "Serve a static site over HTTP (used internally, in containers)", Args: cobra.NoArgs, Hidden: true,
		Long: `Serves the directory that <root>/current points to, or <root> itself if it contains an index.html. Kontiki runs this command in the
containers that serve sites.

With --check, it requests the given URL instead, and exits with code 0 if the status is below 400. This is the container's health check.`,
		RunE: func(c *cobra.Command, _ []string) error { return s.run(c.Context()) },
	}
	c.Flags().StringVar(&s.root, "root", "", "folder to serve: a site's folder, or a project folder that contains \"current\" and \"releases\"")
	c.Flags().StringVar(&s.listen, "listen", ":80", "listen address")
	c.Flags().BoolVar(&s.trust, "trust-release-header", false, "select the release to serve from the request header "+static.ReleaseHeader+"; use this only if the port is reachable by cluster nodes alone")
	c.Flags().StringVar(&s.check, "check", "", "run a health check against this URL instead of starting the server; exits with code 0 if healthy")
	return c
}

func (s *serveCmd) run(ctx context.Context) error {
	if s.check != "" {
		return s.probe(ctx)
	}
	if info, err := os.Stat(s.root); err != nil || !info.IsDir() {
		return cli.Usage("specify the project's folder with --root", "%q is not a folder", s.root)
	}
	root, err := filepath.Abs(s.root)
	if err == nil {
		root, err = filepath.EvalSymlinks(root)
	}
	if err != nil {
		return fmt.Errorf("failed to find the folder: %w", err)
	}
	l, err := net.Listen("tcp", s.listen)
	if err != nil {
		return cli.Usage("choose another address with --listen", "listen: %w", err)
	}
	s.app.Say("serving %s on %s", root, l.Addr())
	if err := static.ServeRoot(ctx, l, root, s.trust); err != nil {
		return err
	}
	// Exit with an error: after a restart of the engine or the machine, Docker's on-failure policy restarts only
	// containers that failed. A container that was stopped through the engine still stays stopped.
	return errors.New("the server was stopped by a signal")
}

func (s *serveCmd) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.check, nil)
	if err != nil {
		return cli.Usage("specify a URL such as http://127.0.0.1:80/", "--check: %w", err)
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return fmt.Errorf("check: %w", err)
	}
	if err := res.Body.Close(); err != nil {
		return fmt.Errorf("check: %w", err)
	}
	// The server returns 503 for a project that has no release yet, which is not a failure.
	if res.StatusCode >= 400 && res.StatusCode != http.StatusServiceUnavailable {
		return fmt.Errorf("check: %s returned %s", s.check, res.Status)
	}
	return nil
}
