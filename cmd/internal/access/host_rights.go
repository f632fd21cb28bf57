package access

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

func newHostRights(a *cli.App) *cobra.Command {
	list := &cobra.Command{
		Use: "list <project>", Short: "List a project's permissions to access the host", Args: cobra.ExactArgs(1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			project := args[0]
			p, err := c.Project(ctx, project)
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(append([]string{}, p.HostRights...))
			}
			if len(p.HostRights) == 0 {
				a.Say("%s has no permissions to access the host", project)
			}
			for _, right := range p.HostRights {
				if _, err := fmt.Fprintln(a.Out, right); err != nil {
					return err
				}
			}
			return nil
		}),
	}
	grant := &cobra.Command{
		Use: "grant <project> <right>...", Short: "Grant a project's containers access to the host, such as paths or devices", Args: cobra.MinimumNArgs(2),
		Long: `Grants a project permissions to access the host (host rights). A deployment fails if a container needs a permission that is not granted.

With most of these permissions, anyone who can deploy the project gets root access to the node, including every project's data and secrets.

  docker-socket         mount /var/run/docker.sock
  path:PATH             mount PATH from the node
  path:PATH:ro          mount PATH from the node, read-only
  volume-driver         use volumes with driver or driver_opts
  device:PATH           use the device PATH
  capability:NAME       add a capability, such as NET_ADMIN
  security-opt:OPTION   set a security option, such as seccomp=unconfined
  privileged            run privileged containers
  host-network          use the node's network
  host-pid, host-ipc    use the node's process or IPC namespace`,
		Example: `  kontiki host-rights grant media path:/srv/media:ro device:/dev/dri`,
		RunE: func(c *cobra.Command, args []string) error {
			return runHostRightsChange(c.Context(), a, args[0], args[1:], (*client.Client).GrantHostRight, "Granted %s to %s")
		},
	}
	revoke := &cobra.Command{
		Use: "revoke <project> <right>...", Short: "Revoke host permissions that a project no longer uses", Args: cobra.MinimumNArgs(2),
		RunE: func(c *cobra.Command, args []string) error {
			return runHostRightsChange(c.Context(), a, args[0], args[1:], (*client.Client).RevokeHostRight, "Revoked %s from %s")
		},
	}
	return cli.Group("host-rights", "Manage a project's access to host paths, devices and privileges", nil, list, grant, revoke)
}

func runHostRightsChange(ctx context.Context, a *cli.App, project string, rights []string,
	change func(*client.Client, context.Context, string, string) (fsm.Project, error), done string) error {
	for _, right := range rights {
		if err := fsm.CheckHostRight(right); err != nil {
			return err
		}
	}
	c, err := a.Client()
	if err != nil {
		return err
	}
	var p fsm.Project
	for _, right := range rights {
		if p, err = change(c, ctx, project, right); err != nil {
			return err
		}
		a.Say(done, right, project)
	}
	if a.JSON {
		return a.PrintJSON(append([]string{}, p.HostRights...))
	}
	return nil
}
