package deploy

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

type openCmd struct {
	app       *cli.App
	dashboard bool
	expires   time.Duration
}

func newOpen(a *cli.App) *cobra.Command {
	o := &openCmd{app: a}
	c := &cobra.Command{
		Use: "open <project | deployment>", Short: "Open a project or a deployment in the browser", Args: cobra.ExactArgs(1),
		Long: `Prints the URL of a project, preferring its custom domain, and opens it if the command runs on a terminal.

If the cluster protects old deployments, the URL of an old deployment is a link that expires. Anyone who has the link can use it until then.`,
		Example: "  kontiki open shop\n  kontiki open shop#12 --expires 8h\n  kontiki open shop --dashboard",
		RunE:    a.WithClient(o.run),
	}
	c.Flags().BoolVar(&o.dashboard, "dashboard", false, "open its page in the dashboard")
	c.Flags().DurationVar(&o.expires, "expires", time.Hour, "lifetime of a link to an old deployment, 1m to 7d")
	return c
}

func (o *openCmd) run(ctx context.Context, c *client.Client, args []string) error {
	address, err := o.address(ctx, c, args[0])
	if err != nil {
		return err
	}
	if o.app.JSON {
		return o.app.PrintJSON(map[string]string{"url": address})
	}
	if o.app.Browse != nil && o.app.Screen {
		_ = o.app.Browse(address) // without a browser, the printed URL is enough
	}
	_, err = fmt.Fprintln(o.app.Out, address)
	return err
}

func (o *openCmd) address(ctx context.Context, c *client.Client, name string) (string, error) {
	settings, err := c.Settings(ctx)
	if err != nil {
		return "", err
	}
	id, page, domains := name, "/deployments/"+name, []string(nil)
	if !fsm.ValidID(name) {
		p, err := c.Project(ctx, name)
		if err != nil {
			return "", err
		}
		id, page, domains = p.Active, "/projects/"+name, append(slices.DeleteFunc(p.Domains, fsm.IsWildcard), name+"."+settings.BaseDomain)
	}
	if o.dashboard {
		return o.dashboardURL(settings, page)
	}
	if id == "" {
		return "", errs.New(errs.Conflict, "project %q has no live deployment", name).WithHint("deploy it first: kontiki deploy --project %s", name)
	}
	d, err := c.Deployment(ctx, id)
	if err != nil {
		return "", err
	}
	if d.Status == fsm.StatusSuperseded && len(d.ServiceNames()) > 0 {
		return "", errs.New(errs.Conflict, "an old deployment with services cannot run beside the live one").WithHint("to run it instead: kontiki rollback %s --to %d", d.Project, d.Number)
	}
	if d.GivenUp() || !d.Status.Terminal() || d.Status != fsm.StatusSuperseded && !d.Listens() {
		return "", errs.New(errs.Conflict, "deployment #%d of project %q has no URL that serves requests", d.Number, d.Project).WithHint("check it with: kontiki status %s", d.ID)
	}
	peers, err := c.Peers(ctx)
	if err != nil {
		return "", err
	}
	host := append(domains, releaseHost(d, settings))[0]
	address := SiteURL(host, peers.Items)
	if mode := d.Spec.Edge.HTTPS; mode == fsm.HTTPSOnly || hasCertificate(ctx, c, host, mode, settings) {
		address = SecureURL(host, settings).String()
	}
	if d.Status != fsm.StatusSuperseded || !settings.ProtectOldDeployments {
		return address, nil
	}
	link, err := c.CreateLink(ctx, d.ID, fsm.Millis(o.expires.Milliseconds()))
	if err != nil {
		return "", err
	}
	o.app.Say("this link expires at %s", cli.ShortTime(link.ExpiresAt))
	return address + "?" + link.Query, nil
}

func (o *openCmd) dashboardURL(settings fsm.Settings, page string) (string, error) {
	if settings.APIDomain != "" {
		return apiURL(page, settings), nil
	}
	x, err := o.app.Resolve()
	if err != nil {
		return "", err
	}
	server := strings.TrimSuffix(x.Servers[0], "/")
	if !strings.Contains(server, "://") {
		server = "https://" + server
	}
	return server + page, nil
}
