package dashboard

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
)

// comparePage is what differs between two versions of a project.
type comparePage struct {
	Of, With fsm.Deployment // With is the one compared to
	Source   []difference
	Spec     []difference // by the keys of kontiki.yaml
	Env      []difference
	Domains  []difference
	Others   []fsm.Deployment // that can be chosen
}

// difference is one thing that was so and is so now; "" for not at all.
type difference struct{ Name, Was, Is string }

func compare(v *visit) (view, error) {
	var p comparePage
	if err := v.ask.get("/api/deployments/"+url.PathEscape(v.PathValue("id")), nil, &p.Of); err != nil {
		return view{}, err
	}
	path := "/api/projects/" + url.PathEscape(p.Of.Project)
	var project api.Project
	if err := v.ask.get(path, nil, &project); err != nil {
		return view{}, err
	}
	var versions api.Page[fsm.Deployment]
	if err := v.ask.get(path+"/deployments", url.Values{"limit": {"50"}}, &versions); err != nil {
		return view{}, err
	}
	p.Others = slices.DeleteFunc(versions.Items, func(d fsm.Deployment) bool { return d.ID == p.Of.ID })
	with := v.URL.Query().Get("with")
	if with == "" {
		with = before(p.Of, project.Active, p.Others)
	}
	if with == "" {
		return view{}, errs.New(errs.NotFound, "project %q has no other version to compare #%d with", p.Of.Project, p.Of.Number).WithHint("deploy another one first")
	}
	if err := v.ask.get("/api/deployments/"+url.PathEscape(with), nil, &p.With); err != nil {
		return view{}, err
	}
	if p.With.Project != p.Of.Project {
		return view{}, errs.New(errs.Invalid, "the two versions are of two projects: %s and %s", p.Of.Project, p.With.Project).WithHint("choose another version of %s", p.Of.Project)
	}
	p.Source = sourceDiffers(p.With, p.Of)
	p.Spec = differ(specKeys(p.With.Spec), specKeys(p.Of.Spec))
	p.Env = envDiffers(p.With, p.Of, project.EnvChanged)
	p.Domains = domainsDiffer(p.With.Spec.Domains, p.Of.Spec.Domains)
	return view{name: "compare", title: fmt.Sprintf("#%d and #%d of %s", p.With.Number, p.Of.Number, p.Of.Project), data: p}, nil
}

// before gives the version that served before another one, or serves while that one does not; else the one that was made before it.
func before(d fsm.Deployment, active string, others []fsm.Deployment) string {
	if d.Replaced != "" {
		return d.Replaced
	}
	if active != "" && active != d.ID {
		return active
	}
	for _, o := range others {
		if o.Number < d.Number {
			return o.ID
		}
	}
	return ""
}

// differ gives what two have not alike, by name.
func differ(was, is map[string]string) []difference {
	all := maps.Clone(was)
	maps.Copy(all, is)
	var out []difference
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if was[name] != is[name] {
			out = append(out, difference{name, was[name], is[name]})
		}
	}
	return out
}

func sourceDiffers(was, is fsm.Deployment) []difference { return differ(sourceOf(was), sourceOf(is)) }

// sourceOf says what a version was made from.
func sourceOf(d fsm.Deployment) map[string]string {
	out := map[string]string{"from": map[fsm.SourceType]string{fsm.SourceGit: "a repository", fsm.SourceImage: "an image"}[d.Source.Type]}
	switch {
	case d.Source.Git != nil:
		g := d.Source.Git
		out["repository"], out["ref"], out["commit"] = g.URL, g.Ref, g.Commit[:min(len(g.Commit), 12)]
	case d.Source.Image != nil:
		out["image"], out["digest"] = d.Source.Image.Reference, d.Source.Image.Digest
	default:
		out["from"], out["upload"] = "an upload", fmt.Sprintf("%.12s, %s", strings.TrimPrefix(d.Source.Digest, "sha256:"), size(d.Source.Size))
	}
	return out
}

// within are the parts of a spec whose keys stand at the top of kontiki.yaml.
var within = []string{"container", "runtime", "edge"}

// specKeys gives what a spec says by the keys of kontiki.yaml. Variables and domains are told by themselves, and passwords not at all.
func specKeys(spec fsm.Spec) map[string]string {
	users := slices.Sorted(maps.Keys(spec.Edge.Access.Users))
	spec.Env, spec.Domains, spec.Edge.Access.Users = nil, nil, nil
	b, err := json.Marshal(spec)
	keys := map[string]any{}
	if err == nil {
		err = json.Unmarshal(b, &keys)
	}
	if err != nil {
		panic(err) // it came as JSON
	}
	out := map[string]string{}
	flatten(out, "", keys)
	if len(users) > 0 {
		out["access.users"] = strings.Join(users, ", ")
	}
	if cpu := spec.Container.Resources.MilliCPU; cpu != 0 {
		delete(out, "resources.milli_cpu")
		out["resources.cpus"] = fmt.Sprint(float64(cpu) / 1000)
	}
	return out
}

func flatten(out map[string]string, above string, keys map[string]any) {
	for name, value := range keys {
		path := above + name
		switch value := value.(type) {
		case map[string]any:
			if slices.Contains(within, path) {
				path = ""
			} else {
				path += "."
			}
			flatten(out, path, value)
		case string:
			out[path] = value
		case float64:
			out[path] = fmt.Sprintf("%.0f", value)
		default:
			b, _ := json.Marshal(value) // it came as JSON
			out[path] = string(b)
		}
	}
}

// envDiffers compares the variables by name. Whether a value is another one nobody can see; that it was set anew is known of the
// project's own.
func envDiffers(was, is fsm.Deployment, changed map[string]fsm.EnvChange) []difference {
	names := func(d fsm.Deployment) map[string]string {
		out := map[string]string{}
		for name := range d.Spec.Env {
			out[name] = "set"
		}
		return out
	}
	out := differ(names(was), names(is))
	from, to := min(was.EnvSince(), is.EnvSince()), max(was.EnvSince(), is.EnvSince())
	for _, name := range slices.Sorted(maps.Keys(changed)) {
		c := changed[name]
		_, had := was.Spec.Env[name]
		if _, has := is.Spec.Env[name]; had && has && !c.Removed && c.Index >= from && c.Index < to {
			out = append(out, difference{Name: name, Was: "set", Is: "set anew by " + c.By})
		}
	}
	return out
}

// domainsDiffer compares the domains that two versions name. One that names none leaves the project those that it has.
func domainsDiffer(was, is []string) []difference {
	if len(is) == 0 {
		return nil
	}
	hosts := func(all []string) map[string]string {
		out := map[string]string{}
		for _, h := range all {
			out[h] = "answered"
		}
		return out
	}
	return differ(hosts(was), hosts(is))
}
