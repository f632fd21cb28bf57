package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/fsm"
)

func newAuthority(a *cli.App) *cobra.Command {
	c := cli.Group("authority", "Show or replace the cluster's certificate authority", a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
		return runAuthority(ctx, a, c)
	}), newAuthorityReplace(a))
	c.Long = `Shows the cluster's certificate authority (CA). Nodes use its certificates to authenticate each other, and clients to verify the cluster.

The CA is rotated automatically. A new CA is created when a third of the old CA's lifetime remains, and takes over shortly before
the old CA expires. Until then, nodes trust both. Contexts and join tokens with the old fingerprint keep working. Copies of ca.crt, such
as the one Prometheus uses, expire with the old CA. Replace them before then with <data>/tls/ca.crt, which contains both CAs.`
	return c
}

func runAuthority(ctx context.Context, a *cli.App, c *client.Client) error {
	all, err := c.Authority(ctx)
	if err != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(all)
	}
	rows := [][]string{{"fingerprint", all.Fingerprint}, {"until", dateOf(all.Until)}}
	if all.Next != "" {
		rows = append(rows, []string{"next", all.Next}, []string{"until", dateOf(all.NextUntil)})
	}
	if err := a.Table(nil, rows); err != nil {
		return err
	}
	a.Say("")
	rows = nil
	for _, n := range all.Nodes {
		newest := "no"
		if n.Newest {
			newest = "yes"
		}
		rows = append(rows, []string{n.ID, string(n.State), cli.OrDash(n.Authority[:min(12, len(n.Authority))]), dateOf(n.Until), newest})
	}
	return a.Table([]string{"node", "state", "issuer", "until", "up to date"}, rows)
}

func dateOf(t fsm.Time) string {
	if t == 0 {
		return "-"
	}
	return t.Std().Local().Format(time.DateOnly)
}

type authorityReplaceCmd struct {
	app   *cli.App
	yes   bool
	pause time.Duration // polling interval
}

func newAuthorityReplace(a *cli.App) *cobra.Command {
	r := &authorityReplaceCmd{app: a, pause: 500 * time.Millisecond}
	c := &cobra.Command{
		Use: "replace", Short: "Replace the certificate authority now and revoke the old one", Args: cobra.NoArgs,
		Long: `Creates a new certificate authority (CA), issues a new certificate to every node and stops trusting the old CA. Use it if the CA key may
be compromised, for example because a node's disk was stolen. There is no downtime. The command shows a plan and asks for confirmation.

Remove a stolen node first with kontiki peers remove, and revoke the API tokens on its disk, such as the one that kontiki init stored there. The
disk also holds the key for all stored secrets: run kontiki secrets rotate, change the secrets themselves at their source, and replace the
HTTPS certificates.`,
		Example: "  kontiki peers remove n3\n  kontiki authority replace\n  kontiki secrets rotate",
		RunE:    a.WithClient(r.run),
	}
	cli.AddYesFlag(c, &r.yes)
	return c
}

func (r *authorityReplaceCmd) run(ctx context.Context, c *client.Client, _ []string) error {
	now, err := c.Authority(ctx)
	if err != nil {
		return err
	}
	r.app.Say("%s", renderReplacement(now))
	if err := r.app.Confirm(r.yes, "Replace the certificate authority?"); err != nil {
		return err
	}
	if !r.yes {
		if err := checkStillReady(ctx, c, now); err != nil {
			return err
		}
	}
	if _, err := c.ReplaceAuthority(ctx); err != nil {
		return err
	}
	done, err := r.await(ctx, c, now)
	if err != nil {
		return err
	}
	return r.app.Result(done, "the cluster has a new certificate authority\n  fingerprint: %s\n  next: if a node's disk may be compromised, run kontiki secrets rotate", done.Fingerprint)
}

// checkStillReady returns an error if a node is not ready, unless the plan that was shown has warned of it.
func checkStillReady(ctx context.Context, c *client.Client, shown api.Authority) error {
	now, err := c.Authority(client.WithConsistentReads(ctx))
	if err != nil {
		return err
	}
	for _, n := range now.Nodes {
		warned := slices.ContainsFunc(shown.Nodes, func(s api.NodeCertifying) bool { return s.ID == n.ID && s.State != fsm.NodeReady })
		if n.State != fsm.NodeReady && !warned {
			return errs.New(errs.Conflict, "node %s is now %s, so replacing the certificate authority could lock it out; nothing was changed", n.ID, n.State).
				WithHint("check the node with kontiki peers, then run the command again")
		}
	}
	return nil
}

// renderReplacement returns the plan for replacing the CA.
func renderReplacement(now api.Authority) string {
	var b strings.Builder
	b.WriteString("+ create a new certificate authority and issue a certificate to every node\n")
	fmt.Fprintf(&b, "- revoke the certificate authority %s…, valid until %s\n", now.Fingerprint[:min(12, len(now.Fingerprint))], dateOf(now.Until))
	b.WriteString("  afterwards, replace every copy of ca.crt, because clients with an old copy still trust the revoked CA. Until you do, Prometheus may fail to connect; HAProxy and curl keep working\n")
	b.WriteString("  API tokens stay valid, and an admin token can download the new keys. First revoke those on a stolen disk, such as the one from kontiki init: kontiki token list\n")
	b.WriteString("  older versions of the kontiki CLI must be configured with the new CA fingerprint\n")
	for _, n := range now.Nodes {
		if n.State != fsm.NodeReady {
			fmt.Fprintf(&b, "! node %s is %s: if it is still down when the CA is replaced, it must rejoin with a new ID\n", n.ID, n.State)
		}
	}
	return strings.TrimRight(b.String(), "\n")
}

// await waits until every ready node has a certificate from the new CA, and the old CA is revoked.
func (r *authorityReplaceCmd) await(ctx context.Context, c *client.Client, before api.Authority) (api.Authority, error) {
	tick := time.NewTicker(r.pause)
	defer tick.Stop()
	for {
		now, err := c.Authority(ctx)
		waits := slices.ContainsFunc(now.Nodes, func(n api.NodeCertifying) bool { return n.State == fsm.NodeReady && !n.Newest })
		if err == nil && now.Fingerprint != before.Fingerprint && now.Next == "" && !waits {
			return now, nil
		}
		if code := errs.CodeOf(err); code == errs.Unauthorized || code == errs.Forbidden {
			return now, err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			r.app.Say("stopped waiting; the CA replacement continues in the background\n  next: kontiki authority")
			return now, &cli.ExitError{Code: cli.ExitInterrupted, Err: errors.New("interrupted")}
		}
	}
}
