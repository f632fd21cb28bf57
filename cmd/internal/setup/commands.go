// Package setup implements the commands that create, extend and upgrade a cluster over SSH.
package setup

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
	"kontiki/internal/provision"
)

// Commands returns the package's top-level commands.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{cli.Group("cluster", "Create or upgrade a cluster over SSH", nil, newCreate(a), newUpgrade(a)), newPortCheck()}
}

func newPortCheck() *cobra.Command {
	return &cobra.Command{Use: "port-check <JSON>", Short: "Test the network between new machines (used internally, over SSH)", Args: cobra.ExactArgs(1), Hidden: true,
		RunE: func(c *cobra.Command, args []string) error {
			var check provision.PortCheck
			if err := json.Unmarshal([]byte(args[0]), &check); err != nil || len(check.Ports) == 0 {
				return cli.Usage("use kontiki cluster create", "invalid port check")
			}
			return check.Run(c.Context())
		}}
}

// machines holds what the package's commands share: the connections, the packages, and the handling of a plan.
type machines struct {
	app              *cli.App
	ssh              provision.SSH
	packages         []string
	names, addresses map[string]string
	noDocker         bool
	yes, dryRun      bool
}

const machinesHelp = `Each machine runs Debian or Ubuntu with systemd, and is written as for ssh; your SSH configuration applies, including jump hosts. Sign in as
root, or as a user who may use sudo without a password. Every machine is checked before any is changed. After a failure, run the command
again: it continues where it stopped.`

func (m *machines) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringArrayVar(&m.packages, "package", nil, "`path` of Kontiki's Debian package, or of a folder with packages (default: this folder, ./bin and the folder of this program)")
	f.StringArrayVarP(&m.ssh.Options, "ssh-option", "o", nil, "`option` for ssh, such as Port=2222 or IdentityFile=key; repeatable")
	f.BoolVar(&m.dryRun, "dry-run", false, "check the machines, print the plan and change nothing")
	cli.AddYesFlag(c, &m.yes)
}

// addNodeFlags adds the flags of the commands that create nodes.
func (m *machines) addNodeFlags(c *cobra.Command) {
	m.addFlags(c)
	f := c.Flags()
	f.StringToStringVar(&m.names, "name", nil, "name of a node, as `machine=name` (default: the host name)")
	f.StringToStringVar(&m.addresses, "advertise", nil, "address at which the other nodes reach one, as `machine=address` (default: that of its default route)")
	f.BoolVar(&m.noDocker, "no-docker", false, "do not install or start Docker, which static sites do not need")
}

func (m *machines) findPackages() (provision.Packages, error) {
	for _, path := range m.packages {
		if len(provision.FindPackages(path)) == 0 {
			return nil, cli.Usage("specify a file named kontiki_<version>_<architecture>.deb, or its folder", "there is no package at %s", path)
		}
	}
	if len(m.packages) > 0 {
		return provision.FindPackages(m.packages...), nil
	}
	program, _ := os.Executable() // without it, this folder is searched twice
	return provision.FindPackages(".", "bin", filepath.Dir(program)), nil
}

// connect inspects the machines, and applies the flags to them. The caller closes m.ssh.
func (m *machines) connect(ctx context.Context, targets []string) (s provision.Setup, err error) {
	find := func(machine string) int {
		return slices.IndexFunc(targets, func(target string) bool { return target == machine || strings.HasSuffix(target, "@"+machine) })
	}
	for flag, values := range map[string]map[string]string{"--name": m.names, "--advertise": m.addresses} {
		for machine := range values {
			if find(machine) < 0 {
				return s, cli.Usage("write the machine as in the arguments: "+flag+" "+targets[0]+"=…", "%s names the unknown machine %q", flag, machine)
			}
		}
	}
	if s.Packages, err = m.findPackages(); err != nil {
		return s, err
	}
	m.app.Say("checking %s", strings.Join(targets, ", "))
	if s.Hosts, err = m.ssh.Connect(ctx, targets); err != nil {
		return s, cli.ConfigError(err)
	}
	for machine, name := range m.names {
		if h := s.Hosts[find(machine)]; h.Node.Cluster == "" {
			h.Name = name
		}
	}
	for machine, address := range m.addresses {
		if h := s.Hosts[find(machine)]; h.Node.Cluster == "" {
			h.Address = address
		}
	}
	s.NoDocker = m.noDocker
	return s, nil
}

// apply prints a plan and, unless this is a dry run, runs its steps until one fails.
func (m *machines) apply(ctx context.Context, steps []provision.Step, question string) error {
	a, texts := m.app, []string{}
	for _, step := range steps {
		texts = append(texts, step.Text)
	}
	plan := "Plan:\n  + " + strings.Join(texts, "\n  + ")
	if len(steps) == 0 {
		plan = "No changes."
	}
	switch {
	case m.dryRun && a.JSON:
		return a.PrintJSON(map[string][]string{"plan": texts})
	case m.dryRun:
		_, err := fmt.Fprintln(a.Out, cli.Visible(plan))
		return err
	}
	a.Say("%s", plan)
	if err := a.Confirm(m.yes || len(steps) == 0, question); err != nil {
		return err
	}
	for i, step := range steps {
		a.Say("[%d/%d] %s", i+1, len(steps), step.Text)
		if err := step.Run(ctx); err != nil {
			return err
		}
	}
	return nil
}
