package project

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/deploy"
	"kontiki/fsm"
	"kontiki/internal/base/textfile"
)

func newMaintenance(a *cli.App) *cobra.Command {
	off := &cobra.Command{
		Use: "off <project>", Short: "Turn off maintenance mode", Args: cobra.ExactArgs(1),
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, args []string) error {
			project := args[0]
			if err := c.EndMaintenance(ctx, project); err != nil {
				return err
			}
			return a.Result(map[string]string{"ended": project}, "%s is no longer under maintenance", project)
		}),
	}
	return cli.Group("maintenance", "Turn a project's maintenance mode on or off", nil, newMaintenanceOn(a), off)
}

type maintenanceOnCmd struct {
	app        *cli.App
	pageFile   string
	retryAfter time.Duration
}

func newMaintenanceOn(a *cli.App) *cobra.Command {
	m := &maintenanceOnCmd{app: a}
	c := &cobra.Command{
		Use: "on <project>", Short: "Serve a maintenance page with status 503", Args: cobra.ExactArgs(1),
		Long: `Responds to all requests for a project's hosts with status 503, on all nodes. Containers keep running and deployments still work. Browsers
get the maintenance page; clients that do not accept HTML get a JSON error.

Prints a secret link that bypasses the page until maintenance ends.`,
		Example: `  kontiki maintenance on shop --page soon.html --retry-after 10m
  kontiki maintenance off shop`,
		RunE: func(c *cobra.Command, args []string) error { return m.run(c.Context(), args[0]) },
	}
	c.Flags().StringVar(&m.pageFile, "page", "", "HTML `file` to use as the maintenance page, at most 256 KiB")
	c.Flags().DurationVar(&m.retryAfter, "retry-after", 5*time.Minute, "how long clients should wait before retrying (sent as the Retry-After header)")
	return c
}

func (m *maintenanceOnCmd) run(ctx context.Context, project string) error {
	if m.retryAfter < 0 {
		return cli.Usage("specify a positive duration of at most 720h, such as 10m", "invalid --retry-after %s", m.retryAfter)
	}
	in := api.MaintenanceSet{RetryAfter: fsm.Millis(m.retryAfter.Milliseconds())}
	if m.pageFile != "" {
		page, err := readPage(m.pageFile)
		if err != nil {
			return err
		}
		in.Page = page
	}
	c, err := m.app.Client()
	if err != nil {
		return err
	}
	// Get the URL before enabling maintenance mode. If this failed afterwards, the bypass link would be lost.
	link, err := projectLink(ctx, c, project)
	if err != nil {
		return err
	}
	pass := rand.Text()
	sum := sha256.Sum256([]byte(pass))
	in.Pass = hex.EncodeToString(sum[:])
	p, err := c.BeginMaintenance(ctx, project, in)
	if err != nil {
		return err
	}
	link.RawQuery = url.Values{"kontiki-pass": {pass}}.Encode()
	if m.app.JSON {
		return m.app.PrintJSON(map[string]any{"project": p, "link": link.String()})
	}
	m.app.Say("%s is under maintenance on all nodes\n  end it with: kontiki maintenance off %s\n  use this link to bypass the maintenance page:", project, project)
	_, err = fmt.Fprintln(m.app.Out, link)
	return err
}

// readPage returns the content of a maintenance page as UTF-8, the encoding that it is served with.
func readPage(file string) (string, error) {
	content, err := textfile.ReadRaw(file)
	if err != nil {
		return "", cli.Usage("check that the file exists and is readable", "failed to read the page: %w", err)
	}
	if content, err = textfile.Decode(file, content); err != nil {
		return "", cli.ConfigError(err)
	}
	if len(bytes.TrimSpace(content)) == 0 {
		return "", cli.Usage("add content to the file, or omit --page to use the default page", "the page %s is empty", file)
	}
	return string(content), nil
}

// projectLink returns the HTTPS URL of the project's first host that has a certificate. If none has one, it returns the
// HTTP URL that kontiki deploy prints.
func projectLink(ctx context.Context, c *client.Client, name string) (*url.URL, error) {
	p, err := c.Project(ctx, name)
	if err != nil {
		return nil, err
	}
	settings, err := c.Settings(ctx)
	if err != nil {
		return nil, err
	}
	own := name + "." + settings.BaseDomain
	for _, host := range append([]string{own}, p.Domains...) {
		if o, err := c.Certificate(ctx, host); err == nil && o.From != api.CertificateNone && !fsm.IsWildcard(host) {
			return deploy.SecureURL(host, settings), nil
		}
	}
	peers, err := c.Peers(ctx)
	if err != nil {
		return nil, err
	}
	return url.Parse(deploy.SiteURL(own, peers.Items))
}
