package setup

import (
	"context"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
	"kontiki/internal/base/input"
	"kontiki/internal/config/contexts"
	"kontiki/internal/provision"
)

type createCmd struct {
	machines
	baseDomain, email string
	set               []string
}

func newCreate(a *cli.App) *cobra.Command {
	k := &createCmd{app: a}
	c := &cobra.Command{
		Use: "create <machine>...", Short: "Create a cluster on machines that you can reach with ssh", Args: cobra.MinimumNArgs(1),
		Long: `Checks the ports, clocks and Docker engines of the machines, installs Docker where it is missing, installs Kontiki's package, joins the
nodes and signs you in. Projects are served on ports 80 and 443, and old deployments open only through expiring links.

` + machinesHelp + `

If you are already signed in to another cluster, name the new one with --context.`,
		Example: `  kontiki cluster create root@a root@b root@c
  kontiki cluster create admin@a --base-domain apps.example.org --acme-email admin@example.org
  kontiki cluster create a b c --advertise a=10.0.0.1,b=10.0.0.2,c=10.0.0.3 --context production`,
		RunE: func(c *cobra.Command, args []string) error { return k.run(c.Context(), args) },
	}
	k.addNodeFlags(c)
	c.Flags().StringVar(&k.baseDomain, "base-domain", "", "projects are served as <project>.<base domain>")
	c.Flags().StringVar(&k.email, "acme-email", "", "contact email for Let's Encrypt; turns on HTTPS certificates and accepts its terms of service")
	c.Flags().StringArrayVar(&k.set, "set", nil, "another cluster setting, as `name=value`; repeatable")
	return c
}

func (k *createCmd) run(ctx context.Context, targets []string) error {
	settings, err := k.settings()
	if err != nil {
		return err
	}
	stored, err := k.app.LoadContext()
	if err != nil {
		return err
	}
	if len(stored.Servers) > 0 && stored.CA == "" {
		return cli.Usage("name the new cluster with --context NAME", "you are signed in to %s", stored.Servers[0])
	}
	defer k.ssh.Close()
	setup, err := k.connect(ctx, targets)
	if err != nil {
		return err
	}
	creation := provision.Creation{Setup: setup, BaseDomain: input.Domain(k.baseDomain), Settings: settings, Known: provision.Access{Token: stored.Token, Fingerprint: stored.CA},
		Save: func(ctx context.Context, access provision.Access) error {
			stored = contexts.Context{Servers: servers(ctx, setup.Hosts), Token: access.Token, CA: access.Fingerprint}
			_, err := k.app.SaveContext(stored)
			return err
		}}
	steps, err := creation.Plan(ctx)
	if err != nil {
		return err
	}
	if err := k.apply(ctx, steps, "Set up the cluster?"); err != nil || k.dryRun {
		return err
	}
	return k.finish(stored, setup.Hosts)
}

// settings returns the settings that the flags ask for, if they are valid.
func (k *createCmd) settings() (pairs []string, err error) {
	s := fsm.DefaultSettings()
	if k.baseDomain != "" {
		s.BaseDomain = input.Domain(k.baseDomain)
		pairs = append(pairs, "base_domain="+s.BaseDomain)
	}
	if s.ACMEEmail = k.email; k.email != "" {
		pairs = append(pairs, "acme_email="+k.email)
	}
	for _, pair := range k.set {
		name, text, _ := strings.Cut(pair, "=")
		setting, known := api.SettingNamed(name)
		if !known || !strings.Contains(pair, "=") {
			return nil, cli.Usage("see the settings: kontiki settings set --help", "%q is not a valid setting: use <setting>=<value>", pair)
		}
		if err := setting.SettingsChange(map[string]any{}, text); err != nil {
			return nil, cli.ConfigError(err)
		}
	}
	return append(pairs, k.set...), cli.ConfigError(s.Validate(fsm.LevelNewest))
}

// servers returns the URLs at which this machine may reach the nodes: where ssh connects to, and then the nodes' own addresses.
func servers(ctx context.Context, hosts []*provision.Host) (urls []string) {
	var names []string
	for _, h := range hosts {
		names = append(names, h.SSHAddress(ctx))
	}
	for _, h := range hosts {
		names = append(names, h.Address)
	}
	for _, name := range names {
		if url := "https://" + net.JoinHostPort(name, "7400"); name != "" && !slices.Contains(urls, url) {
			urls = append(urls, url)
		}
	}
	return urls
}

// finish keeps the addresses that respond, and prints the result.
func (k *createCmd) finish(x contexts.Context, hosts []*provision.Host) error {
	reachable := slices.DeleteFunc(slices.Clone(x.Servers), func(server string) bool { return !contexts.Context{Servers: []string{server}, CA: x.CA}.Responds() })
	if len(reachable) == 0 {
		k.app.Warn("this machine cannot reach port 7400 of any node. Open it, or forward it with ssh -L 7400:127.0.0.1:7400 " + hosts[0].Target +
			" and run kontiki context set --server https://127.0.0.1:7400")
	} else if len(reachable) < len(x.Servers) {
		x.Servers = reachable
		if _, err := k.app.SaveContext(x); err != nil {
			return err
		}
	}
	var names []string
	for _, h := range hosts {
		names = append(names, h.Name)
	}
	return k.app.Result(map[string][]string{"nodes": names, "servers": x.Servers},
		"The cluster is ready with %s, and you are signed in. Its dashboard is at %s.\n  next: kontiki deploy, or create your dashboard account: kontiki user add <name> --role admin",
		strings.Join(names, ", "), x.Servers[0])
}
