package dashboard

import (
	"cmp"
	"html/template"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
)

// stepLink is a next step that the user can take in the dashboard.
type stepLink struct {
	Label, URL string
	route      string // API route that the step requires; "" for none
	project    string // project on which the route's role is required; "" for the cluster
}

// nextSteps is a hint, prepared for the "next" template.
type nextSteps struct {
	Text     template.HTML
	Links    []stepLink
	Commands []string // the equivalent CLI commands
}

var (
	// commandPattern matches a command in a hint: quoted, or up to the end of its clause.
	commandPattern = regexp.MustCompile("`(kontiki [^`]+)`|(?:^|: |with )(kontiki [^;,`]+)")
	// trailingCommand splits a clause into its text and the command after the colon.
	trailingCommand = regexp.MustCompile("^(?:(.*?)(?: with)?: )?(kontiki [^,`]+)$")
	// alternatives matches a hint that offers a choice of two commands.
	alternatives = regexp.MustCompile("^([^;:]+) with (kontiki [^;,`]+), (or [^;:,]+) with (kontiki [^;,`]+)$")
	// introducesCommand matches text that is incomplete without the command that follows it.
	introducesCommand = regexp.MustCompile(`(?:^| )(?:run|running|see|from)$`)
	deploymentID      = regexp.MustCompile(`^[0-9A-Z]{26}$`)
)

// Next converts a hint from the API to text and links. If a dashboard page does the same as a command in the hint, Next
// links to that page and lists the command separately as an alternative.
func (f *layout) Next(hint string) nextSteps {
	var out nextSteps
	var text string
	hint = alternatives.ReplaceAllString(strings.TrimSpace(hint), "$1: $2; $3: $4")
	for clause := range strings.SplitSeq(hint, "; ") {
		linked := false
		for _, m := range commandPattern.FindAllStringSubmatch(clause, -1) {
			if l := linkOfCommand(m[1] + m[2]); l.URL != "" {
				linked = true
				out.add(f, l)
			}
		}
		if m := trailingCommand.FindStringSubmatch(clause); m != nil && linked && !introducesCommand.MatchString(m[1]) {
			clause = m[1]
			// Do not offer this command, because it is irreversible. The linked node page shows its effects first.
			if !strings.HasPrefix(m[2], "kontiki peers remove") {
				out.Commands = append(out.Commands, m[2])
			}
		}
		switch {
		case clause == "", clause == "list them": // drop the clause: the link's label already says this
		case strings.HasPrefix(clause, "or "):
			text = strings.TrimPrefix(text+", "+clause, ", ")
		default:
			text = strings.TrimPrefix(text+"; "+clause, "; ")
		}
	}
	if text != "" && !strings.HasPrefix(text, "kontiki ") {
		text = capitalize(text)
	}
	out.Text = renderHint(text)
	return out
}

// AlertNext returns the next steps for an alert, starting with a link to what the alert is about.
func (f *layout) AlertNext(a api.Alert) nextSteps {
	hinted := f.Next(a.Hint)
	out := nextSteps{Text: hinted.Text, Commands: hinted.Commands}
	topic, _, _ := strings.Cut(a.Kind, "_")
	switch {
	case a.Project != "" && deploymentID.MatchString(a.Object) && a.Kind == "stuck":
		out.add(f, deploymentLink(a.Object))
	case a.Project != "":
		out.add(f, projectLink("View project", a.Project, ""))
	case topic == "backup":
		out.add(f, commandPages["backup"])
	case topic == "certificate" || topic == "channel":
		out.add(f, commandPages[topic])
	case slices.ContainsFunc(f.health.Nodes, func(n api.Peer) bool { return n.ID == a.Object }):
		out.add(f, nodeLink(a.Object))
	}
	for _, l := range hinted.Links {
		out.add(f, l)
	}
	return out
}

// add adds a link, unless it is a duplicate, leads to the current page, or requires a role that the user lacks.
func (n *nextSteps) add(f *layout, l stepLink) {
	if l.URL != f.path && f.Lacks(l.route, l.project) == "" && !slices.ContainsFunc(n.Links, func(o stepLink) bool { return o.URL == l.URL }) {
		n.Links = append(n.Links, l)
	}
}

// commandPages maps CLI commands to the equivalent dashboard pages, for commands whose arguments do not affect the
// link.
var commandPages = map[string]stepLink{
	"alerts":       {Label: "View alerts", URL: "/alerts"},
	"stuck":        {Label: "View alerts", URL: "/alerts"},
	"repairs":      {Label: "View repairs", URL: "/alerts#repairs"},
	"removals":     {Label: "Review removals", URL: "/alerts#attention"},
	"backup":       {Label: "View backups", URL: "/settings/backups", route: "GET /api/backups"},
	"certificate":  {Label: "View certificates", URL: "/certificates"},
	"certificates": {Label: "View certificates", URL: "/certificates"},
	"channel":      {Label: "View channels", URL: "/channels", route: "GET /api/channels"},
	"credential":   {Label: "View credentials", URL: "/settings/credentials", route: "GET /api/credentials"},
	"peers":        {Label: "View nodes", URL: "/nodes", route: nodeRoute},
	"projects":     {Label: "View projects", URL: "/"},
	"token":        {Label: "View tokens", URL: "/people#tokens"},
	"token join":   {Label: "Add node", URL: "/join", route: joinRoute},
	"upgrade":      {Label: "View upgrade status", URL: "/settings/upgrade", route: "GET /api/cluster/upgrade"},
	"user":         {Label: "View users", URL: "/people", route: "GET /api/users"},
}

// projectCommands maps CLI commands that take a project to a link label and a suffix for the project page's URL.
var projectCommands = map[string][2]string{
	"status": {"View project", ""}, "logs": {"View logs", "/logs"}, "rollback": {"Roll back", "?back=before#back"},
	"deployments --project": {"View deployments", "#deployments"}, "projects domains": {"Edit domains", "#domains"},
	"env set": {"Edit variables", "#env"}, "webhook set": {"Edit webhook", "#hook"}, "maintenance off": {"End maintenance", "#maintenance"},
	"host-rights grant": {"View host permissions", "#host-rights"}, "host-rights list": {"View host permissions", "#host-rights"},
	"volume list": {"View volumes", "#volumes"}, "volume accept-empty": {"View volumes", "#volumes"}, "volume accept-change": {"View volumes", "#volumes"},
}

// linkOfCommand returns a link to the dashboard page that is equivalent to a CLI command. The link's URL is "" if there
// is no such page.
func linkOfCommand(command string) stepLink {
	args := append(strings.Fields(command)[1:], "", "", "", "")
	one, two := args[0], args[0]+" "+args[1]
	isName := func(arg string) bool { return fsm.CheckName("name", arg) == nil }
	switch {
	case (one == "logs" || one == "status" || one == "cancel") && deploymentID.MatchString(args[1]):
		return deploymentLink(args[1])
	case (two == "peers remove" || two == "node drain" || two == "node undrain") && isName(args[2]):
		return nodeLink(args[2])
	case one == "jobs" && isName(args[2]) && (fsm.JobSpec{Name: args[3]}).Validate() == nil:
		return projectLink("View job", args[2], "/jobs/"+args[3])
	case two == "settings set":
		name, _, _ := strings.Cut(args[2], "=")
		return settingLink(name)
	}
	if to, ok := projectCommands[two]; ok && isName(args[2]) {
		return projectLink(to[0], args[2], to[1])
	}
	if to, ok := projectCommands[one]; ok && isName(args[1]) {
		l := projectLink(to[0], args[1], to[1])
		if one == "rollback" {
			l.route = "POST /api/projects/:project/rollback"
		}
		return l
	}
	return cmp.Or(commandPages[two], commandPages[one])
}

func projectLink(label, project, part string) stepLink {
	return stepLink{Label: label, URL: "/projects/" + url.PathEscape(project) + part, route: "GET /api/projects/:project", project: project}
}

func deploymentLink(id string) stepLink {
	return stepLink{Label: "View deployment", URL: "/deployments/" + id}
}

// nodeRoute is the route that a node's page requires.
const nodeRoute = "GET /api/cluster/peers/:id/drain"

func nodeLink(id string) stepLink {
	return stepLink{Label: "View node " + id, URL: "/nodes/" + url.PathEscape(id), route: nodeRoute}
}

// settingLink returns a link to a setting's field. A name such as "deadlines.<phase>" leads to the first setting with
// that prefix.
func settingLink(name string) stepLink {
	prefix, _, placeholder := strings.Cut(name, "<")
	for _, g := range api.SettingGroups {
		for _, x := range g.Settings {
			if x.Name == name || placeholder && strings.HasPrefix(x.Name, prefix) {
				return stepLink{Label: "Open settings", URL: "/settings/" + g.Name + "#" + x.Name, route: settingsRoute}
			}
		}
	}
	return stepLink{}
}

// capitalize converts the first letter of a message to upper case, unless the message starts with a name.
func capitalize(s string) string {
	if s = strings.TrimSpace(s); s == "" {
		return ""
	}
	return sentence(s)[:len(s)]
}
