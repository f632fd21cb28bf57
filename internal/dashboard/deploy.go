package dashboard

import (
	"cmp"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kontiki/api"
	"kontiki/client"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/input"
)

// Values of the form's "from" field.
const (
	fromFolder  = "folder" // a folder or an archive
	fromGit     = "git"
	fromImage   = "image"
	fromCompose = "compose" // a pasted compose file
)

// deployForm holds the fields of the deploy form. They are named after the corresponding CLI flags.
type deployForm struct {
	Project, From                  string
	Git, Ref, Image, Port, Pull    string
	Credential, Label, Environment string
	Replicas, HealthPath           string
	ComposeFiles, Profiles, Route  string // ComposeFiles and Profiles each hold a list
	Preview, Submodules, LFS       bool
	ReplaceEnvironment             bool
	// Inherit is the deployment whose settings are kept, as in api.Deploy; "" to start from the defaults.
	Inherit string
	Name    string // name of the folder or archive, if the page's script sent it
	Content string // the pasted compose file; it may contain secrets, so it is never part of a URL
	Base    string // the project and the digest of the source that Content is an edit of, separated by a space
}

// field is a form field that is carried over to the next page.
type field struct{ Name, Value string }

func deployFormOf(q url.Values) deployForm {
	text := func(name string) string { return strings.TrimSpace(q.Get(name)) }
	f := deployForm{Project: text("project"), From: text("from"), Git: text("git"), Ref: text("ref"), Image: text("image"), Port: text("port"), Pull: text("pull"),
		Credential: text("credential"), Label: text("label"), Environment: text("environment"), Replicas: text("replicas"), HealthPath: text("health-path"),
		Preview: q.Get("preview") != "", Submodules: q.Get("submodules") != "", LFS: q.Get("lfs") != "", Name: text("name"), Base: text("base"),
		ReplaceEnvironment: q.Get("replace-environment") != "",
		ComposeFiles:       text("compose"), Profiles: text("profile"), Route: text("route"), Content: strings.ReplaceAll(q.Get("content"), "\r\n", "\n")}
	if q.Get("reset") == "" {
		f.Inherit = cmp.Or(text("inherit"), api.InheritLive)
	}
	if f.From != fromGit && f.From != fromImage && f.From != fromCompose {
		f.From = fromFolder
	}
	return f
}

// Fields returns the non-empty fields that apply to the selected source.
func (f deployForm) Fields() []field {
	flag := map[bool]string{true: "true"}
	all := []field{{"project", f.Project}, {"from", f.From}}
	switch f.From {
	case fromGit:
		all = append(all, field{"git", f.Git}, field{"ref", f.Ref}, field{"submodules", flag[f.Submodules]}, field{"lfs", flag[f.LFS]}, field{"credential", f.Credential})
	case fromImage:
		all = append(all, field{"image", f.Image}, field{"port", f.Port}, field{"pull", f.Pull}, field{"credential", f.Credential})
	case fromFolder:
		all = append(all, field{"name", f.Name})
	}
	if f.From != fromImage {
		all = append(all, field{"compose", f.ComposeFiles}, field{"profile", f.Profiles}, field{"route", f.Route})
	}
	all = append(all, field{"label", f.Label}, field{"environment", f.Environment}, field{"replicas", f.Replicas}, field{"health-path", f.HealthPath}, field{"preview", flag[f.Preview]},
		field{"replace-environment", flag[f.ReplaceEnvironment]}, field{"inherit", f.Inherit}, field{"reset", flag[f.Inherit == ""]})
	var out []field
	for _, one := range all {
		if one.Value != "" {
			out = append(out, one)
		}
	}
	return out
}

// URL returns path with the form's fields as its query.
func (f deployForm) URL(path string) string {
	q := url.Values{}
	for _, one := range f.Fields() {
		q.Set(one.Name, one.Value)
	}
	return path + "?" + q.Encode()
}

// Command returns the equivalent CLI command.
func (f deployForm) Command() string {
	args := []string{"kontiki deploy"}
	if f.From == fromFolder || f.From == fromCompose {
		args = append(args, shellQuote("./"+strings.TrimPrefix(f.Name, "./")))
	}
	for _, one := range f.Fields() {
		switch one.Name {
		case "from", "name", "reset":
		case "preview", "submodules", "lfs", "replace-environment":
			args = append(args, "--"+one.Name)
		case "compose", "profile":
			flag := map[string]string{"compose": "-f ", "profile": "--profile "}[one.Name]
			for _, value := range input.List(one.Value) {
				args = append(args, flag+shellQuote(value))
			}
		default:
			args = append(args, "--"+one.Name+" "+shellQuote(one.Value))
		}
	}
	return strings.Join(args, " ")
}

var shellSafe = regexp.MustCompile(`^[\p{L}\p{N}@%+=:,./_-]+$`)

// shellQuote quotes a word for the shell if necessary.
func shellQuote(word string) string {
	if shellSafe.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// request converts the form to an API request. Checks that need the cluster state are left to the API.
func (f deployForm) request() (api.Deploy, error) {
	in := api.Deploy{Create: true, Label: f.Label, Preview: f.Preview, Environment: f.Environment, ReplaceEnvironment: f.ReplaceEnvironment, Inherit: f.Inherit}
	if f.Project == "" {
		return in, errs.New(errs.Invalid, "a project is required").WithField("project").WithHint("select a project, or enter a name for a new one")
	}
	switch f.From {
	case fromCompose:
		if err := checkPasted(f.Content); err != nil {
			return in, err
		}
	case fromGit:
		in.Git = &fsm.Git{URL: f.Git, Ref: f.Ref, Credential: f.Credential, Submodules: f.Submodules, LFS: f.LFS}
		if f.Git == "" {
			return in, errs.New(errs.Invalid, "a repository is required").WithField("git").WithHint("enter a URL such as https://git.example.org/team/app.git")
		}
	case fromImage:
		in.Image = &fsm.Image{Reference: f.Image, Credential: f.Credential, Pull: fsm.PullPolicy(f.Pull)}
		if f.Image == "" {
			return in, errs.New(errs.Invalid, "an image is required").WithField("image").WithHint("enter an image such as nginx:1.27")
		}
		if f.Port != "" {
			port, err := strconv.Atoi(f.Port)
			if err != nil || port < 1 || port > 65535 {
				return in, errs.New(errs.Invalid, "invalid port %q", errs.Clip(f.Port)).WithField("port").WithHint("enter a number from 1 to 65535")
			}
			in.Spec.Port = &port
		}
	}
	if f.Replicas != "" {
		n, err := fsm.ParseReplicas(f.Replicas)
		if err != nil {
			return in, err
		}
		in.Spec.Replicas = &n
	}
	if f.HealthPath != "" {
		in.Spec.Health = &api.HealthSpec{Path: &f.HealthPath}
	}
	in.Spec.Compose = f.composeOptions()
	return in, in.Spec.WithDefaults().Validate()
}

// redeployForm returns the form that redeploys from the source of d. It keeps the live settings, or those of d if d is a preview or
// never went live.
func redeployForm(d fsm.Deployment) deployForm {
	f := deployForm{Project: d.Project, From: fromFolder, Environment: d.Environment, Preview: d.Preview, Inherit: api.InheritLive}
	if d.Preview || d.Status.InVain() {
		f.Inherit = d.ID
	}
	switch {
	case d.Source.Git != nil:
		f.From, f.Git, f.Ref, f.Credential = fromGit, d.Source.Git.URL, d.Source.Git.Ref, d.Source.Git.Credential
		f.Submodules, f.LFS = d.Source.Git.Submodules, d.Source.Git.LFS
	case d.Source.Image != nil:
		f.From, f.Image, f.Credential, f.Pull = fromImage, d.Source.Image.Reference, d.Source.Image.Credential, string(d.Source.Image.Pull)
		if port := d.Spec.Container.Port; port != 0 {
			f.Port = strconv.Itoa(port)
		}
	}
	return f
}

// deployPage is the deploy form and, once available, its plan.
type deployPage struct {
	Form     deployForm
	Projects []string
	Plan     *deployPlan
}

// deploy shows the form. If the query names only a project, the form is prefilled with that project's source.
func deploy(v *request) (view, error) {
	q := v.URL.Query()
	q.Del("content") // a link must not be able to suggest what to deploy
	p := deployPage{Form: deployFormOf(q)}
	found, err := all(v.Context(), v.api.Projects)
	if err != nil {
		return view{}, err
	}
	for _, one := range found {
		p.Projects = append(p.Projects, one.Name)
		if one.Name == p.Form.Project && !p.Form.Preview && fsm.ValidID(p.Form.Inherit) && p.Form.Inherit < one.Active {
			// The deployment to inherit from is older than the live one (IDs sort by time), so inherit from the live
			// one instead.
			p.Form.Inherit = api.InheritLive
		}
		if one.Name != p.Form.Project || q.Has("from") {
			continue
		}
		if err := v.prefill(&p.Form, one); err != nil {
			return view{}, err
		}
	}
	return view{name: "deploy", title: "Deploy " + cmp.Or(p.Form.Project, "a project"), data: p}, nil
}

// prefill sets the form to the source of the live deployment or, without one, of the newest deployment that is not a preview.
func (v *request) prefill(form *deployForm, project fsm.Project) error {
	recent, err := v.api.Deployments(v.Context(), client.Filter{Project: project.Name, Limit: 100})
	if err != nil {
		return err
	}
	candidates := slices.DeleteFunc(recent.Items, func(d fsm.Deployment) bool { return d.Preview })
	if project.Active != "" {
		live, err := v.api.Deployment(v.Context(), project.Active)
		if err != nil {
			return err
		}
		candidates = slices.Insert(candidates, 0, live)
	}
	i := slices.IndexFunc(candidates, func(d fsm.Deployment) bool { return !d.OnlyDatabases() })
	if i < 0 {
		return nil
	}
	*form = redeployForm(candidates[i])
	form.Preview, form.Ref = false, cmp.Or(pushedBranch(candidates[i].Source, candidates), form.Ref)
	if project.Active != "" {
		form.Inherit = api.InheritLive
	}
	return nil
}

// pushedBranch returns the branch of a source that a push deployed, or "" if history has no such push. A push stores its commit
// as the ref and its branch as the label, and restarts and rollbacks copy both.
func pushedBranch(source fsm.Source, history []fsm.Deployment) string {
	for _, d := range history {
		if d.Actor == fsm.WebhookActor(d.Project) && d.Source.Label == source.Label && d.Source.Git != nil && source.Git != nil && d.Source.Git.Ref == source.Git.Ref {
			return source.Label
		}
	}
	return ""
}
