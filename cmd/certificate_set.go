package cmd

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/internal/base/textfile"
)

type certificateSetCmd struct {
	app      *app
	certFile string
	keyFile  string
}

func newCertificateSet(a *app) *cobra.Command {
	k := &certificateSetCmd{app: a}
	c := &cobra.Command{
		Use: "set <host> --cert-file <file> --key-file <file>", Short: "Upload or replace a custom certificate", Args: cobra.ExactArgs(1),
		Long: `Uploads a custom certificate for a host, or for all hosts of a domain as '*.example.org'. All nodes then serve it for every host that it
covers, instead of an automatic certificate. A wildcard certificate is used for hosts that have no valid certificate of their own.

The file must contain the host's certificate first, followed by its intermediates. The chain, hosts, dates and key are validated before
anything is stored. The key is stored encrypted and never shown again.

Custom certificates are not renewed. kontiki status warns 14 days before one expires.`,
		Example: `  kontiki certificate set shop.example.org --cert-file fullchain.pem --key-file privkey.pem
  kontiki certificate set '*.example.org' --cert-file fullchain.pem --key-file privkey.pem`,
		RunE: func(c *cobra.Command, args []string) error { return k.run(c.Context(), args[0]) },
	}
	c.Flags().StringVar(&k.certFile, "cert-file", "", "`file` with the certificate and its intermediates, in PEM")
	c.Flags().StringVar(&k.keyFile, "key-file", "", "`file` with the private key in PEM, - for standard input")
	return c
}

func (k *certificateSetCmd) run(ctx context.Context, host string) error {
	if k.certFile == "" || k.keyFile == "" {
		return usage("kontiki certificate set "+host+" --cert-file fullchain.pem --key-file privkey.pem", "--cert-file and --key-file are required")
	}
	chain, err := textfile.Read(k.certFile)
	if err != nil {
		return usage("specify an existing file", "read the certificate: %w", err)
	}
	key, err := k.app.secret(k.keyFile, "private key", true)
	if err != nil {
		return err
	}
	c, err := k.app.client()
	if err != nil {
		return err
	}
	created, err := c.SetCertificate(ctx, host, api.CertificateSet{Chain: string(chain), Key: key})
	if err != nil {
		return err
	}
	if k.app.json {
		return k.app.printJSON(created)
	}
	k.app.say("stored: %s is served with the certificate %s (issuer %s, expires %s)", host, created.Name, created.Issuer, created.NotAfter.Std().Local().Format("2006-01-02"))
	if created.Reason != "" {
		k.app.say("warning: %s\n  next: %s", created.Reason, created.Hint)
	}
	return nil
}
