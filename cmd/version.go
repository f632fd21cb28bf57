package cmd

import (
	"context"
	"runtime"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/buildinfo"
)

type versionCmd struct {
	app    *cli.App
	client bool
}

func newVersion(a *cli.App) *cobra.Command {
	v := &versionCmd{app: a}
	c := &cobra.Command{
		Use: "version", Short: "Show the client and server versions", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return v.run(c.Context()) },
	}
	c.Flags().BoolVar(&v.client, "client", false, "show only the client version, without contacting a node")
	return c
}

func (v *versionCmd) run(ctx context.Context) error {
	out := struct {
		Version string       `json:"version"`
		Level   fsm.Level    `json:"level"` // the highest supported level
		Go      string       `json:"go"`
		Server  *api.Version `json:"server,omitempty"`
		Problem string       `json:"problem,omitempty"` // why the server's version is missing
	}{Version: buildinfo.Version, Level: fsm.LevelNewest, Go: runtime.Version()}
	if !v.client {
		server, err := v.serverVersion(ctx)
		if err == nil {
			out.Server = &server
		} else {
			out.Problem = errs.From(err).Message
		}
	}
	if v.app.JSON {
		return v.app.PrintJSON(out)
	}
	rows := [][]string{{"kontiki", out.Version, out.Go}}
	switch {
	case out.Server != nil:
		rows = append(rows, []string{"node " + out.Server.Node, buildinfo.Display(out.Server.Version), out.Server.Go})
	case !v.client:
		rows = append(rows, []string{"node", "unreachable: " + out.Problem, ""})
	}
	return v.app.Table(nil, rows)
}

// serverVersion fetches the node's version with a short timeout, because the client version is useful without it.
func (v *versionCmd) serverVersion(ctx context.Context) (api.Version, error) {
	c, err := v.app.Client()
	if err != nil {
		return api.Version{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return c.Version(ctx)
}
