package access

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
	"kontiki/internal/base/textfile"
)

func newCredential(a *cli.App) *cobra.Command {
	c := cli.Group("credential", "Manage credentials for registries, git, DNS and other services", nil, newCredentialSet(a), newCredentialAllow(a), newCredentialList(a), newCredentialRemove(a))
	c.Aliases = []string{"credentials"}
	return c
}

type credentialSetCmd struct {
	app        *cli.App
	in         api.CredentialSet
	secretFile string
	knownHosts string
}

func newCredentialSet(a *cli.App) *cobra.Command {
	k := &credentialSetCmd{app: a}
	c := &cobra.Command{
		Use: "set <name> --kind <kind> [--host <host>]", Short: "Create or replace a credential", Args: cobra.ExactArgs(1),
		Long: `Stores a credential: a password or token for a registry or an HTTPS git server, or an SSH deploy key. It is stored encrypted, sent only to
the server in --host, and never shown again. By default, anyone who can deploy any project can use the credential; use --project to
restrict it to specific projects.

These kinds are used for certificates:

  acme        external account binding, for CAs that require an account:
              --username is the key ID, the secret is the HMAC key in base64url,
              --host is the host of the CA's directory URL
  cloudflare  an API token with Zone:Read and DNS:Edit; omit --host
  route53     an AWS access key: --username is the access key ID; omit --host
  rfc2136     a TSIG key for a DNS server with dynamic updates:
              --host is the DNS server, and the secret is the key in base64.
              --username is the key name, or "<algorithm>:<key name>" if the
              algorithm is not hmac-sha256

The kind smtp is the username and password for the server in the mail_server setting.

The kind s3 is a key for an S3-compatible backup store. --username is the access key, and the secret is the secret key, which signs requests
and is never sent.

The secret is read from --secret-file, a terminal prompt or standard input. It cannot be passed as an argument, because other users of the
machine could see it.`,
		Example: `  kontiki credential set hub --kind registry --host registry.example.org --username deploy --secret-file token
  kontiki credential set code --kind ssh --host git.example.org --secret-file id_ed25519 --known-hosts hosts
  kontiki credential set ca --kind acme --host acme.example.org --username kid-1 --secret-file hmac
  kontiki credential set mail --kind smtp --host mail.example.org --username kontiki --secret-file password
  kontiki credential set dns --kind cloudflare --secret-file token
  kontiki credential set dns --kind rfc2136 --host ns1.example.org:53 --username kontiki. --secret-file tsig`,
		RunE: func(c *cobra.Command, args []string) error { return k.run(c.Context(), args[0]) },
	}
	f := c.Flags()
	f.StringVar((*string)(&k.in.Kind), "kind", "", "registry, git, ssh, acme, rfc2136, cloudflare, route53, smtp or s3")
	f.StringVar(&k.in.Server, "host", "", "server that the credential is for, as host or host:port; the secret is sent only to this server")
	f.StringVar(&k.in.Username, "username", "", "username for the server in --host")
	f.StringVar(&k.secretFile, "secret-file", "", "`file` with the password, token or private key, - for standard input")
	f.StringSliceVarP(&k.in.Projects, "project", "p", nil, "`project` that may use the credential; repeatable (default: all projects, or the current list if the credential exists)")
	f.StringVar(&k.knownHosts, "known-hosts", "", "`file` with the server's host keys in ssh-keyscan format (for --kind ssh)")
	return c
}

func (k *credentialSetCmd) run(ctx context.Context, name string) error {
	if k.in.Kind == "" || k.in.Server == "" && k.in.Kind.FixedServer() == "" {
		return cli.Usage("kontiki credential set "+name+" --kind registry --host registry.example.org", "--kind and --host are required")
	}
	if k.knownHosts != "" {
		hosts, err := textfile.Read(k.knownHosts)
		if err != nil {
			return cli.Usage("check that the file exists and is readable", "failed to read the known hosts: %w", err)
		}
		k.in.KnownHosts = string(hosts)
	}
	c, err := k.app.Client()
	if err != nil {
		return err
	}
	if k.in.Secret, err = k.app.Secret(k.secretFile, "secret", k.in.Kind == fsm.CredentialSSH); err != nil {
		return err
	}
	created, err := c.SetCredential(ctx, name, k.in)
	if err != nil {
		return err
	}
	if k.app.JSON {
		return k.app.PrintJSON(created)
	}
	next := "kontiki deploy … --credential " + created.Name
	switch created.Kind {
	case fsm.CredentialACME:
		next = "kontiki settings set acme_credential=" + created.Name
	case fsm.CredentialRFC2136, fsm.CredentialCloudflare, fsm.CredentialRoute53:
		next = "kontiki settings set dns_credential=" + created.Name
	case fsm.CredentialSMTP:
		next = "kontiki settings set mail_credential=" + created.Name
	case fsm.CredentialS3:
		next = "kontiki settings set backup_credential=" + created.Name + " backup_to=s3://…"
	}
	k.app.Say("stored credential %s for server %s\n  next: %s", created.Name, created.Server, next)
	return nil
}

func newCredentialList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the credentials, without their secrets", Args: cobra.NoArgs,
		RunE: a.WithClient(func(ctx context.Context, c *client.Client, _ []string) error {
			all, err := cli.ListAll(0, func(l client.List) (api.Page[fsm.Credential], error) { return c.Credentials(ctx, l) })
			if err != nil {
				return err
			}
			return cli.PrintList(a, all, []string{"credential", "kind", "server", "username?", "key?", "changed?", "projects"}, func(o fsm.Credential) []string {
				return []string{o.Name, string(o.Kind), o.Server, cli.OrDash(o.Username), o.Secret.Key, cli.Age(o.UpdatedAt), cmp.Or(strings.Join(o.Projects, ","), "all")}
			})
		}),
	}
}

type credentialRemoveCmd struct {
	app *cli.App
	yes bool
}

func newCredentialRemove(a *cli.App) *cobra.Command {
	k := &credentialRemoveCmd{app: a}
	c := &cobra.Command{
		Use: "remove <name>", Short: "Remove a credential", Args: cobra.ExactArgs(1),
		RunE: a.WithClient(k.run),
	}
	cli.AddYesFlag(c, &k.yes)
	return c
}

func (k *credentialRemoveCmd) run(ctx context.Context, c *client.Client, args []string) error {
	name := args[0]
	o, err := c.Credential(ctx, name)
	if err != nil {
		return err
	}
	what := "deployments"
	if o.Kind == fsm.CredentialACME || o.Kind.ForDNS() {
		what = "certificate requests"
	} else if o.Kind == fsm.CredentialSMTP {
		what = "emails"
	} else if o.Kind == fsm.CredentialS3 {
		what = "backups"
	}
	k.app.Say("- remove credential %s for %s; %s that use this credential will fail", o.Name, o.Server, what)
	if err := k.app.Confirm(k.yes, "Permanently remove credential "+name+"?"); err != nil {
		return err
	}
	if err := c.DeleteCredential(ctx, name); err != nil {
		return err
	}
	return k.app.Result(map[string]string{"removed": name}, "removed credential %s", name)
}
