package access

import (
	"context"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
	"kontiki/internal/base/input"
	"kontiki/internal/base/textfile"
)

type ssoSetCmd struct {
	app                        *cli.App
	provider                   fsm.SSOProvider
	secretFile, caFile, scopes string
	lifetime                   time.Duration
}

func newSSOSet(a *cli.App) *cobra.Command {
	s := &ssoSetCmd{app: a}
	c := &cobra.Command{
		Use: "set", Short: "Configure the OpenID Connect provider", Args: cobra.NoArgs,
		Long: `Enables single sign-on or changes its settings. Omitted options keep their values, and an empty or zero value restores the default.

First register a confidential client with the provider. Its redirect URL is the dashboard's URL followed by ` + fsm.SSOCallbackPath + `.
With --issuer or --client-id, the client secret is read from --client-secret-file, the terminal or standard input.`,
		Example: `  kontiki sso set --issuer https://id.example.org/realms/main --client-id kontiki
  kontiki sso set --client-secret-file new-secret.txt
  kontiki sso set --groups-claim roles --session-lifetime 8h`,
		RunE: func(c *cobra.Command, _ []string) error { return s.run(c.Context(), c.Flags()) },
	}
	f, p := c.Flags(), &s.provider
	f.StringVar(&p.Issuer, "issuer", "", "the provider's issuer `URL`")
	f.StringVar(&p.ClientID, "client-id", "", "the client `ID`")
	f.StringVar(&s.secretFile, "client-secret-file", "", "`file` with the client secret, - for standard input")
	f.StringVar(&p.RedirectURL, "redirect-url", "", "redirect `URL` (default: derived from api_domain, or from the server address that this command uses)")
	f.StringVar(&p.DisplayName, "display-name", "", "the provider's `name` on the sign-in button")
	f.StringVar(&s.scopes, "scopes", "", "`scopes` to request in addition to openid (default: profile, email and, if supported, groups)")
	f.StringVar(&p.UsernameClaim, "username-claim", "", "`claim` used as the username of new users (default: preferred_username, email or upn)")
	f.StringVar(&p.GroupsClaim, "groups-claim", "", "`claim` that lists the user's groups, such as realm_access.roles (default: groups)")
	f.DurationVar(&s.lifetime, "session-lifetime", 0, "how long a session lasts, from 5m to 168h (default: 12h)")
	f.StringVar(&s.caFile, "provider-ca", "", "PEM `file` with the provider's private CA")
	f.BoolVar(&p.AllowPrivate, "allow-private", false, "allow a provider at a private or loopback address")
	return c
}

// ifChanged returns a pointer to value if the flag was set, and otherwise nil.
func ifChanged[T any](f *pflag.FlagSet, name string, value T) *T {
	if f.Changed(name) {
		return &value
	}
	return nil
}

func (s *ssoSetCmd) run(ctx context.Context, f *pflag.FlagSet) error {
	p := s.provider
	if s.caFile != "" {
		b, err := textfile.Read(s.caFile)
		if err != nil {
			return cli.Usage("provide a PEM file", "failed to read the provider's CA: %w", err)
		}
		p.CA = string(b)
	}
	in := api.SSOSet{Issuer: ifChanged(f, "issuer", p.Issuer), ClientID: ifChanged(f, "client-id", p.ClientID), RedirectURL: ifChanged(f, "redirect-url", p.RedirectURL),
		DisplayName: ifChanged(f, "display-name", p.DisplayName), Scopes: ifChanged(f, "scopes", append([]string{}, input.List(s.scopes)...)),
		UsernameClaim: ifChanged(f, "username-claim", p.UsernameClaim), GroupsClaim: ifChanged(f, "groups-claim", p.GroupsClaim),
		SessionLifetime: ifChanged(f, "session-lifetime", fsm.Millis(s.lifetime.Milliseconds())), CA: ifChanged(f, "provider-ca", p.CA),
		AllowPrivate: ifChanged(f, "allow-private", p.AllowPrivate)}
	if in.Issuer != nil || in.ClientID != nil || s.secretFile != "" {
		var err error
		if in.ClientSecret, err = s.app.Secret(s.secretFile, "client secret", false); err != nil {
			return err
		}
	}
	return changeSSO(ctx, s.app, in)
}
