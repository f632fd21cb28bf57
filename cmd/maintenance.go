package cmd

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/internal/base/textfile"
)

func newMaintenance(a *app) *cobra.Command {
	off := &cobra.Command{
		Use: "off <project>", Short: "Serve a project's users again", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return runMaintenanceOff(c.Context(), a, args[0]) },
	}
	return group("maintenance", "Show users of a project a page while you work on it", nil, newMaintenanceOn(a), off)
}

type maintenanceOnCmd struct {
	app        *app
	pageFile   string
	retryAfter time.Duration
}

func newMaintenanceOn(a *app) *cobra.Command {
	m := &maintenanceOnCmd{app: a}
	c := &cobra.Command{
		Use: "on <project>", Short: "Answer a project's users with 503 and a page", Args: cobra.ExactArgs(1),
		Long: `Answers all requests to a project's hosts with status 503 and a page, on all nodes at once. What is deployed goes on running, and
deployments go on working. Browsers get the page; programs that do not accept HTML get the error as JSON.

Prints a link with a secret pass. Whoever opens it sees the project as it is, until the maintenance ends.`,
		Example: `  kontiki maintenance on shop --page soon.html --retry-after 10m
  kontiki maintenance off shop`,
		RunE: func(c *cobra.Command, args []string) error { return m.run(c.Context(), args[0]) },
	}
	c.Flags().StringVar(&m.pageFile, "page", "", "`file` with the page that users get, HTML of at most 256 KiB")
	c.Flags().DurationVar(&m.retryAfter, "retry-after", 5*time.Minute, "when browsers and crawlers are told to come again")
	return c
}

func (m *maintenanceOnCmd) run(ctx context.Context, project string) error {
	if m.retryAfter < 0 {
		return usage("give a time above zero, up to 720h, such as 10m", "--retry-after is %s", m.retryAfter)
	}
	in := api.MaintenanceSet{RetryAfter: fsm.Millis(m.retryAfter.Milliseconds())}
	if m.pageFile != "" {
		page, err := readPage(m.pageFile)
		if err != nil {
			return err
		}
		in.Page = page
	}
	c, err := m.app.client()
	if err != nil {
		return err
	}
	link, err := projectLink(ctx, c, project) // before the change: the pass is shown this once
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
	if m.app.json {
		return m.app.printJSON(map[string]any{"project": p, "link": link.String()})
	}
	m.app.say("%s is under maintenance on all nodes\n  end it with: kontiki maintenance off %s\n  this link shows you the project as it is:", project, project)
	_, err = fmt.Fprintln(m.app.Out, link)
	return err
}

// readPage gives the text of a page, which browsers are told is UTF-8.
func readPage(file string) (string, error) {
	content, err := readSmall(file)
	if err != nil {
		return "", usage("give an existing file", "read the page: %w", err)
	}
	if content, err = textfile.Decode(file, content); err != nil {
		return "", configError(err)
	}
	if len(bytes.TrimSpace(content)) == 0 {
		return "", usage("write the page into it, or leave --page out for a plain one", "the page %s is empty", file)
	}
	return string(content), nil
}

func runMaintenanceOff(ctx context.Context, a *app, project string) error {
	c, err := a.client()
	if err != nil {
		return err
	}
	if err := c.EndMaintenance(ctx, project); err != nil {
		return err
	}
	if a.json {
		return a.printJSON(map[string]string{"ended": project})
	}
	a.say("%s serves its users again", project)
	return nil
}

// projectLink gives the address of a project: over HTTPS at the first of its hosts that has a certificate. Without one no browser
// would open that, and it is the address that kontiki deploy prints.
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
		if o, err := c.Certificate(ctx, host); err == nil && o.From != api.CertificateNone {
			return secureURL(host, settings), nil
		}
	}
	peers, err := c.Peers(ctx)
	if err != nil {
		return nil, err
	}
	return url.Parse(siteURL(own, peers.Items))
}

// secureURL gives the address of a host over HTTPS, at the port that users are led to.
func secureURL(host string, settings fsm.Settings) *url.URL {
	u := &url.URL{Scheme: "https", Host: host, Path: "/"}
	if port := settings.HTTPSPort; port != 0 && port != 443 {
		u.Host = net.JoinHostPort(host, strconv.Itoa(port))
	}
	return u
}
