package cluster

import (
	"context"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/internal/base/textfile"
	"kontiki/internal/certs/certfile"
)

type certificateSetCmd struct {
	app          *cli.App
	certFile     string
	keyFile      string
	passwordFile string
}

func newCertificateSet(a *cli.App) *cobra.Command {
	k := &certificateSetCmd{app: a}
	c := &cobra.Command{
		Use: "set <host> --cert-file <file> [--key-file <file>]", Short: "Upload or replace a custom certificate", Args: cobra.ExactArgs(1),
		Long: `Uploads a custom certificate for a host, or for a wildcard such as '*.example.org'. If several valid certificates cover a host, an exact
match takes precedence over a wildcard. Between equal matches, a custom certificate takes precedence over an automatic one.

--cert-file is a PEM, DER, P7B or PFX file with the host's certificate and its intermediates, in any order. Omit --key-file if that file
contains the key. The chain, hosts, dates and key are validated before anything is stored. The key is stored encrypted and never shown again.

Custom certificates are not renewed. kontiki status warns 14 days before one expires.`,
		Example: `  kontiki certificate set shop.example.org --cert-file fullchain.pem --key-file privkey.pem
  kontiki certificate set '*.example.org' --cert-file fullchain.pem --key-file privkey.pem
  kontiki certificate set shop.example.org --cert-file shop.pfx --password-file password`,
		RunE: func(c *cobra.Command, args []string) error { return k.run(c.Context(), args[0]) },
	}
	c.Flags().StringVar(&k.certFile, "cert-file", "", "`file` with the certificate and its intermediates")
	c.Flags().StringVar(&k.keyFile, "key-file", "", "`file` with the private key, - for standard input")
	c.Flags().StringVar(&k.passwordFile, "password-file", "", "`file` with the password of a PFX file, - for standard input")
	return c
}

func (k *certificateSetCmd) run(ctx context.Context, host string) error {
	in, err := k.request(host)
	if err != nil {
		return err
	}
	c, err := k.app.Client()
	if err != nil {
		return err
	}
	created, err := c.SetCertificate(ctx, host, in)
	if err != nil {
		return err
	}
	if k.app.JSON {
		return k.app.PrintJSON(created)
	}
	k.app.Say("%s now uses the certificate %s (issuer %s, expires %s)", host, created.Name, created.Issuer, created.NotAfter.Std().Local().Format("2006-01-02"))
	if created.Warning != "" {
		k.app.Say("warning: %s", created.Warning)
	}
	if created.Reason != "" {
		k.app.Say("warning: %s\n  next: %s", created.Reason, created.Hint)
	}
	return nil
}

// request reads the files, and prompts for the password of a PFX file that requires one.
func (k *certificateSetCmd) request(host string) (in api.CertificateSet, err error) {
	example := "kontiki certificate set " + host + " --cert-file fullchain.pem --key-file privkey.pem"
	if k.certFile == "" {
		return in, cli.Usage(example, "--cert-file is required")
	}
	chain, err := textfile.ReadRaw(k.certFile)
	if err != nil {
		return in, cli.Usage("check that the file exists and is readable", "failed to read the certificate: %w", err)
	}
	in.Chain = certfile.Encode(chain)
	found, err := certfile.Read(in.Chain, "")
	switch {
	case err == nil && len(found.Keys) == 0 && k.keyFile == "":
		return in, cli.Usage(example, "--key-file is required, because %s contains no private key", k.certFile)
	case k.passwordFile != "" || err != nil && errs.From(err).Field == "password" && k.app.Terminal:
		if in.Password, err = k.app.Secret(k.passwordFile, "password", false); err != nil {
			return in, err
		}
	case err != nil && errs.From(err).Field == "password":
		return in, cli.Usage("provide the password with --password-file", "%s requires a password", k.certFile)
	}
	if k.keyFile == "" {
		return in, nil
	}
	key, err := k.app.RawSecret(k.keyFile, "private key")
	in.Key = certfile.Encode(key)
	return in, err
}
