package cmd

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/api"
)

type certificateSetCmd struct {
	app      *app
	certFile string
	keyFile  string
}

func newCertificateSet(a *app) *cobra.Command {
	k := &certificateSetCmd{app: a}
	c := &cobra.Command{
		Use: "set <host> --cert-file <file> --key-file <file>", Short: "Store a certificate of your own, or replace it", Args: cobra.ExactArgs(1),
		Long: `Stores a certificate of your own for a host, or for all hosts of a domain as '*.example.org'. All nodes serve it from then on, also
for the other hosts that it names, and in place of a certificate that the cluster has ordered for them. A certificate for
'*.example.org' serves the hosts for which there is no valid one by name.

The file has the host's certificate first, then its intermediate certificates. The chain, the hosts, the dates and the key are checked
before anything is stored. The key is stored encrypted and never shown again.

The cluster does not renew such a certificate. It warns 14 days before the end: kontiki status`,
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
		return usage("kontiki certificate set "+host+" --cert-file fullchain.pem --key-file privkey.pem", "the file of the certificate or of its key is missing")
	}
	chain, err := readText(k.certFile)
	if err != nil {
		return usage("give an existing file", "read the certificate: %w", err)
	}
	key, err := k.app.secret(k.keyFile, "private key", true)
	if err != nil {
		return err
	}
	c, err := k.app.client()
	if err != nil {
		return err
	}
	made, err := c.SetCertificate(ctx, host, api.CertificateSet{Chain: string(chain), Key: key})
	if err != nil {
		return err
	}
	if k.app.json {
		return k.app.printJSON(made)
	}
	k.app.say("stored: %s is served with the certificate %s by %s until %s", host, made.Name, made.Issuer, made.NotAfter.Std().Local().Format("2006-01-02"))
	if made.Reason != "" {
		k.app.say("warning: %s\n  next: %s", made.Reason, made.Hint)
	}
	return nil
}
