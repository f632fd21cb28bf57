package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/internal/base/input"
)

type certificateRemoveCmd struct {
	app *cli.App
	yes bool
}

func newCertificateRemove(a *cli.App) *cobra.Command {
	k := &certificateRemoveCmd{app: a}
	c := &cobra.Command{
		Use: "remove <host>", Short: "Remove a certificate", Args: cobra.ExactArgs(1),
		Long: `Removes the uploaded or automatic certificate of a host. If a project still uses the host, the cluster requests a new certificate.
Until it is issued, the host is served with another matching certificate, or without HTTPS.`,
		RunE: func(c *cobra.Command, args []string) error { return k.run(c.Context(), args[0]) },
	}
	cli.AddYesFlag(c, &k.yes)
	return c
}

func (k *certificateRemoveCmd) run(ctx context.Context, host string) error {
	host = input.Domain(host)
	c, err := k.app.Client()
	if err != nil {
		return err
	}
	o, err := c.Certificate(ctx, host)
	if err != nil {
		return err
	}
	switch {
	case o.Name != "" && o.Name != host:
		k.app.Say("%s uses the certificate for %s, which will not be removed", host, o.Name)
	case o.From == api.CertificateOwn:
		k.app.Say("- remove the custom certificate for %s (issuer %s, expires %s)", host, o.Issuer, o.NotAfter.Std().Local().Format("2006-01-02"))
	case o.From == api.CertificateACME:
		k.app.Say("- remove the automatic certificate of %s", host)
	}
	if err := k.app.Confirm(k.yes, "Permanently remove the certificate of "+host+"?"); err != nil {
		return err
	}
	if err := c.RemoveCertificate(ctx, host); err != nil {
		return err
	}
	return k.app.Result(map[string]string{"removed": host}, "removed the certificate of %s\n  next: to see which certificate the host uses now, run kontiki certificates", host)
}
