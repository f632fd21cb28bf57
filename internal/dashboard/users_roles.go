package dashboard

import (
	"maps"
	"net/url"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
)

// grantRow is a role in a form, with its projects as comma-separated text.
type grantRow struct{ Role, Projects string }

func grantRows(grants []fsm.Grant) (rows []grantRow) {
	for _, g := range grants {
		rows = append(rows, grantRow{string(g.Role), strings.Join(g.Projects, ", ")})
	}
	return rows
}

// roleFlags formats grants as CLI flags.
func roleFlags(grants []fsm.Grant) string {
	var flags []string
	for _, g := range grants {
		flag := "--role " + string(g.Role)
		if len(g.Projects) > 0 {
			flag += ":" + strings.Join(g.Projects, ",")
		}
		flags = append(flags, flag)
	}
	return strings.Join(flags, " ")
}

// grantsOf parses the grants in a form, skipping rows without a role.
func grantsOf(form url.Values) (grants []fsm.Grant) {
	projects := form["projects"]
	for i, role := range form["role"] {
		if role == "" {
			continue
		}
		g := fsm.Grant{Role: fsm.UserRole(role)}
		if i < len(projects) {
			g.Projects = strings.FieldsFunc(projects[i], func(r rune) bool { return r == ',' || r == ' ' })
		}
		grants = append(grants, g)
	}
	return grants
}

// setRoles replaces a user's roles, unless someone has changed those that the form showed. It could otherwise restore a revoked one.
func setRoles(v *request) (string, error) {
	name, grants := v.PathValue("name"), grantsOf(v.PostForm)
	user, err := v.findUser(client.WithConsistentReads(v.Context()), name)
	if err != nil {
		return "", err
	}
	if err := v.checkShown("the roles of "+name, roleFlags(user.Grants), roleFlags(grants)); err != nil {
		return "", err
	}
	return "/people", errOf(v.api.SetUser(v.Context(), name, api.UserSet{Grants: grants}))
}

// roleRow lists the commands that a role may run in addition to those of lower roles.
type roleRow struct {
	Role, Description string
	Commands          []string
}

// roles builds the role table from api.Rules, which the API enforces.
func roles() []roleRow {
	rows := []roleRow{{Role: string(fsm.Viewer), Description: "View status and logs."}, {Role: string(fsm.Deployer), Description: "Deploy, roll back and set variables."},
		{Role: string(fsm.Operator), Description: "Manage nodes, settings, alerts and shared resources."}, {Role: string(fsm.Admin), Description: "Manage users and their roles."}}
	for _, at := range slices.Sorted(maps.Keys(api.Rules)) {
		if i := slices.Index(fsm.UserRoles, api.Rules[at].Role); i >= 0 {
			rows[i].Commands = append(rows[i].Commands, api.Rules[at].Commands...)
		}
	}
	for _, r := range rows {
		slices.Sort(r.Commands)
	}
	return rows
}
