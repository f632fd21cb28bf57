package cluster

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
)

type nodeProfileCmd struct {
	app        *cli.App
	kind, file string
	span       time.Duration
}

func newNodeProfile(a *cli.App) *cobra.Command {
	p := &nodeProfileCmd{app: a}
	c := &cobra.Command{
		Use: "profile <node>", Short: "Download a Go profile of a node", Args: cobra.ExactArgs(1),
		Long:    `Saves a profile of a node's process, for go tool pprof or a bug report. It contains call stacks and counts, but no data or secrets.`,
		Example: "  kontiki node profile n2 --for 30s\n  kontiki node profile n2 --kind heap",
		RunE:    a.WithClient(p.run),
	}
	c.Flags().StringVar(&p.kind, "kind", api.ProfileKinds[0], "the profile: "+strings.Join(api.ProfileKinds, ", "))
	c.Flags().DurationVar(&p.span, "for", api.DefaultProfileDuration, "how long to record a CPU profile")
	c.Flags().StringVarP(&p.file, "output", "o", "", "the file to write (default NODE-KIND.pprof)")
	return c
}

func (p *nodeProfileCmd) run(ctx context.Context, c *client.Client, args []string) error {
	if err := api.CheckProfile(p.kind, p.span); err != nil {
		return cli.ConfigError(err)
	}
	profile, err := c.Profile(ctx, args[0], p.kind, p.span)
	if err != nil {
		return err
	}
	file := cmp.Or(p.file, args[0]+"-"+p.kind+".pprof")
	if err := os.WriteFile(file, profile, 0o644); err != nil {
		return fmt.Errorf("failed to save the profile: %w", err)
	}
	return p.app.Result(map[string]string{"file": file}, "Saved the profile. View it with: go tool pprof -top %s", file)
}
