package cmd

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
	"kontiki/errs"
	"kontiki/fsm"
)

func newAuthority(a *app) *cobra.Command {
	c := group("authority", "Show the certificate authority by which the cluster is known, or replace it", func(c *cobra.Command, _ []string) error {
		return runAuthority(c.Context(), a)
	}, newAuthorityReplace(a))
	c.Long = `Shows the cluster's own certificate authority: by its certificates the nodes know each other, and commands know the cluster.

The cluster replaces it by itself. It makes the next one when a third of its time is left, and uses that when the old one is about to
end; until then nodes trust both. Contexts and join tokens with the old fingerprint follow by themselves. A copy of ca.crt, such as the
one Prometheus uses, expires with the old authority: update it in that time from <data>/tls/ca.crt, which contains both.`
	return c
}

func runAuthority(ctx context.Context, a *app) error {
	c, err := a.client()
	if err != nil {
		return err
	}
	all, err := c.Authority(ctx)
	if err != nil {
		return err
	}
	if a.json {
		return a.printJSON(all)
	}
	rows := [][]string{{"fingerprint", all.Fingerprint}, {"until", dateOf(all.Until)}}
	if all.Next != "" {
		rows = append(rows, []string{"next", all.Next}, []string{"until", dateOf(all.NextUntil)})
	}
	if err := a.table(nil, rows); err != nil {
		return err
	}
	a.say("")
	rows = nil
	for _, n := range all.Nodes {
		newest := "no"
		if n.Newest {
			newest = "yes"
		}
		rows = append(rows, []string{n.ID, string(n.State), orDash(n.Authority[:min(12, len(n.Authority))]), dateOf(n.Until), newest})
	}
	return a.table([]string{"node", "state", "certificate of", "until", "has the newest"}, rows)
}

func dateOf(t fsm.Time) string {
	if t == 0 {
		return "-"
	}
	return t.Std().Local().Format(time.DateOnly)
}

type authorityReplaceCmd struct {
	app   *app
	yes   bool
	pause time.Duration // between two looks
}

func newAuthorityReplace(a *app) *cobra.Command {
	r := &authorityReplaceCmd{app: a, pause: 500 * time.Millisecond}
	c := &cobra.Command{
		Use: "replace", Short: "Make a new authority now, and give up the old one", Args: cobra.NoArgs,
		Long: `Makes a new certificate authority, gives every node a certificate of it, and has them trust the old one no more. It is for when
somebody may have the old one's key, as whoever has a node's disk. Everything goes on meanwhile. It says first what it ends, and asks.

Remove a stolen node before: kontiki peers remove. Its disk has the key of all stored secrets, too: kontiki secrets rotate makes a new
one, and the secrets themselves have to be changed where they come from.`,
		Example: "  kontiki peers remove n3\n  kontiki authority replace\n  kontiki secrets rotate",
		RunE:    func(c *cobra.Command, _ []string) error { return r.run(c.Context()) },
	}
	c.Flags().BoolVar(&r.yes, "yes", false, "do not ask")
	return c
}

func (r *authorityReplaceCmd) run(ctx context.Context) error {
	c, err := r.app.client()
	if err != nil {
		return err
	}
	now, err := c.Authority(ctx)
	if err != nil {
		return err
	}
	r.app.say("%s", renderReplacement(now))
	if err := r.app.confirm(r.yes, "Replace the authority?"); err != nil {
		return err
	}
	if _, err := c.ReplaceAuthority(ctx); err != nil {
		return err
	}
	done, err := r.await(ctx, c, now)
	if err != nil {
		return err
	}
	if r.app.json {
		return r.app.printJSON(done)
	}
	r.app.say("the cluster has a new authority\n  fingerprint: %s\n  next: kontiki secrets rotate, if somebody may have a node's disk", done.Fingerprint)
	return nil
}

// renderReplacement says what a replacement does and what it ends.
func renderReplacement(now api.Authority) string {
	var b strings.Builder
	b.WriteString("+ make a new certificate authority, and a certificate of it for every node\n")
	fmt.Fprintf(&b, "- give up the authority %s…, which was good until %s\n", now.Fingerprint[:min(12, len(now.Fingerprint))], dateOf(now.Until))
	b.WriteString("  update copies of ca.crt afterwards: they still trust the old key. HAProxy and curl keep working until then; Prometheus may not\n")
	b.WriteString("  contexts of earlier versions of kontiki need the new fingerprint\n")
	for _, n := range now.Nodes {
		if n.State != fsm.NodeReady {
			fmt.Fprintf(&b, "! node %s is %s: unless it is back before, it has to join again under a new ID\n", n.ID, n.State)
		}
	}
	return strings.TrimRight(b.String(), "\n")
}

// await waits until the nodes in contact have a certificate of another authority than before.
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
			r.app.say("no longer waiting; the replacement continues\n  next: kontiki authority")
			return now, &exitError{code: ExitInterrupted, err: errors.New("interrupted")}
		}
	}
}
