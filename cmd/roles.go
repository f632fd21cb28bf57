package cmd

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"kontiki/api"
	"kontiki/cmd/internal/cli"
	"kontiki/fsm"
)

// newRoles returns the help topic on roles.
func newRoles() *cobra.Command {
	return &cobra.Command{Use: "roles", Short: "The role that each command requires", Long: rolesHelp()}
}

// roleRow lists the commands that a role may run in addition to those of lower roles.
type roleRow struct {
	role    string
	project []string // commands that require the role for one project
	cluster []string // commands that require the role for the whole cluster
}

// roleRows groups the commands in api.Rules by the role that they require.
func roleRows() []roleRow {
	rows := []roleRow{{role: "any role"}}
	for _, r := range fsm.UserRoles {
		rows = append(rows, roleRow{role: string(r)})
	}
	for _, at := range slices.Sorted(maps.Keys(api.Rules)) {
		rule := api.Rules[at]
		row := &rows[slices.Index(fsm.UserRoles, rule.Role)+1]
		if rule.Of == api.OfCluster {
			row.cluster = append(row.cluster, rule.Commands...)
		} else {
			row.project = append(row.project, rule.Commands...)
		}
	}
	for i := range rows {
		slices.Sort(rows[i].project)
		slices.Sort(rows[i].cluster)
	}
	return rows
}

func rolesHelp() string {
	var out strings.Builder
	out.WriteString(`A user or token has a role for the whole cluster, for specific projects, or both. Each role includes the permissions of the roles listed
before it. With a project role, commands can access only that project.
`)
	for _, r := range roleRows() {
		fmt.Fprintf(&out, "\n  %s\n", r.role)
		writeCommands(&out, "for a project", r.project)
		writeCommands(&out, "for the cluster", r.cluster)
	}
	out.WriteString("\nA token can also be limited to specific actions with kontiki token create --action:\n\n")
	for _, name := range slices.Sorted(maps.Keys(api.Actions)) {
		fmt.Fprintf(&out, "  %-9s%s\n", name, api.Actions[name])
	}
	return out.String()
}

// writeCommands writes a label followed by the commands, wrapped to HelpWidth.
func writeCommands(out *strings.Builder, what string, commands []string) {
	const indent = 22
	line := fmt.Sprintf("    %-*s", indent-4, what+":")
	for i, c := range commands {
		if i+1 < len(commands) {
			c += ","
		}
		if len(line)+len(c) >= cli.HelpWidth {
			out.WriteString(strings.TrimRight(line, " ") + "\n")
			line = strings.Repeat(" ", indent)
		}
		line += c + " "
	}
	if len(commands) > 0 {
		out.WriteString(strings.TrimRight(line, " ") + "\n")
	}
}
