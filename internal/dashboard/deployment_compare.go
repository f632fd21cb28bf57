package dashboard

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/bytesize"
	specdiff "kontiki/internal/deploy"
)

// comparePage shows the differences between two deployments of a project.
type comparePage struct {
	Of, With fsm.Deployment // the deployment, and the baseline that it is compared with
	Source   []specdiff.Difference
	Services []specdiff.Difference // one entry per changed service or service setting
	Spec     []specdiff.Difference // one entry per changed key of kontiki.yaml
	Env      []specdiff.Difference
	Domains  []specdiff.Difference
	Others   []fsm.Deployment // other possible baselines
}

func compare(v *request) (view, error) {
	var p comparePage
	var err error
	if p.Of, err = v.readNumbered(v.PathValue("id")); err != nil {
		return view{}, err
	}
	project, err := v.api.Project(v.Context(), p.Of.Project)
	if err != nil {
		return view{}, err
	}
	recent, err := v.recentDeployments(p.Of.Project)
	if err != nil {
		return view{}, err
	}
	p.Others = slices.DeleteFunc(recent, func(d fsm.Deployment) bool { return d.ID == p.Of.ID })
	with := v.URL.Query().Get("with")
	if with == "" {
		with = defaultBaseline(p.Of, project.Active, p.Others)
	}
	if with == "" {
		return view{}, errs.New(errs.NotFound, "project %q has no other deployment to compare #%d with", p.Of.Project, p.Of.Number).WithHint("a comparison requires at least two deployments")
	}
	if p.With, err = v.readNumbered(with); err != nil {
		return view{}, err
	}
	if p.With.Project != p.Of.Project {
		return view{}, errs.New(errs.Invalid, "the deployments belong to different projects: %s and %s", p.Of.Project, p.With.Project).WithHint("choose another deployment of %s", p.Of.Project)
	}
	if p.Services, err = v.diffServices(p.With, p.Of); err != nil {
		return view{}, err
	}
	if len(p.With.ServiceNames()) > 0 && len(p.Of.ServiceNames()) > 0 { // the API fills in Spec.Replicas from a single service, so do not compare it
		p.With.Spec.Replicas = p.Of.Spec.Replicas
	}
	p.Source = specdiff.Differences(sourceOf(p.With), sourceOf(p.Of))
	p.Spec = specdiff.Settings(p.With.Spec, p.Of.Spec)
	p.Env = diffEnv(p.With, p.Of, project.EnvChanged)
	p.Domains = diffDomains(p.With.Spec.Domains, p.Of.Spec.Domains)
	return view{name: "compare", title: fmt.Sprintf("#%d and #%d of %s", p.With.Number, p.Of.Number, p.Of.Project), data: p}, nil
}

// defaultBaseline returns the default baseline for d: the deployment it replaced, else the live one, else the one created before
// it.
func defaultBaseline(d fsm.Deployment, active string, others []fsm.Deployment) string {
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

// diffServices lists the services that were added or removed, and the changes to the others.
func (v *request) diffServices(was, is fsm.Deployment) (out []specdiff.Difference, err error) {
	byName := map[string][2]*service{}
	for side, d := range []fsm.Deployment{was, is} {
		if len(d.ServiceNames()) == 0 {
			continue
		}
		services, err := v.readServices(d)
		if err != nil {
			return nil, err
		}
		for _, s := range services {
			pair := byName[s.Name]
			pair[side] = &s
			byName[s.Name] = pair
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		switch before, after := byName[name][0], byName[name][1]; {
		case before == nil:
			out = append(out, specdiff.Difference{Name: name, Is: after.Image()})
		case after == nil:
			out = append(out, specdiff.Difference{Name: name, Was: before.Image()})
		default:
			if before.ID != after.ID && !after.OneShot { // report every redeployment, because changed variables and mounted files do not appear in the diff below
				out = append(out, specdiff.Difference{Name: name, Was: "deployed in #" + number(before.Deployment), Is: "deployed in #" + number(after.Deployment)})
			}
			for _, d := range append(specdiff.Differences(serviceKeys(*before), serviceKeys(*after)), specdiff.Settings(before.scaledSpec(), after.scaledSpec())...) {
				out = append(out, specdiff.Difference{Name: name + ": " + d.Name, Was: d.Was, Is: d.Is})
			}
		}
	}
	return out, nil
}

// serviceKeys describes the image, routes and variables of a service.
func serviceKeys(s service) map[string]string {
	out := map[string]string{"image": s.Image()}
	if s.Artifact != nil && s.Artifact.Image != nil {
		out["image ID"] = fmt.Sprintf("%.12s", strings.TrimPrefix(s.Artifact.Image.ID, "sha256:"))
	}
	for _, r := range s.Routes {
		out["route "+r.String()] = "configured"
	}
	for name := range s.Spec.Env {
		if !isInternalVariable(name) {
			out["variable "+name] = "set"
		}
	}
	return out
}

// sourceOf describes the source of a deployment.
func sourceOf(d fsm.Deployment) map[string]string {
	out := map[string]string{"from": map[fsm.SourceType]string{fsm.SourceGit: "a repository", fsm.SourceImage: "an image"}[d.Source.Type]}
	switch {
	case d.Source.Git != nil:
		g := d.Source.Git
		out["repository"], out["ref"], out["commit"] = g.URL, g.Ref, g.Commit[:min(len(g.Commit), 12)]
	case d.Source.Image != nil:
		out["image"], out["digest"] = d.Source.Image.Reference, d.Source.Image.Digest
	case d.OnlyDatabases():
		out["from"] = "none"
	default:
		out["from"], out["upload"] = "an upload", fmt.Sprintf("%.12s, %s", strings.TrimPrefix(d.Source.Digest, "sha256:"), bytesize.Format(d.Source.Size))
	}
	return out
}

// diffEnv compares variables by name. Values are hidden, so it can only report that a project variable was set
// again.
func diffEnv(was, is fsm.Deployment, changed map[string]fsm.EnvChange) []specdiff.Difference {
	names := func(d fsm.Deployment) map[string]string {
		out := map[string]string{}
		for name := range d.Spec.Env {
			if !isInternalVariable(name) {
				out[name] = "set"
			}
		}
		return out
	}
	out := specdiff.Differences(names(was), names(is))
	from, to := min(was.EnvSince(), is.EnvSince()), max(was.EnvSince(), is.EnvSince())
	for _, name := range slices.Sorted(maps.Keys(changed)) {
		c := changed[name]
		_, had := was.Spec.Env[name]
		if _, has := is.Spec.Env[name]; had && has && !c.Removed && c.Index >= from && c.Index < to {
			out = append(out, specdiff.Difference{Name: name, Was: "set", Is: "updated by " + c.By})
		}
	}
	return out
}

// diffDomains compares the domains of two deployments. A deployment that lists none keeps the project's domains.
func diffDomains(was, is []string) []specdiff.Difference {
	if len(is) == 0 {
		return nil
	}
	hosts := func(all []string) map[string]string {
		out := map[string]string{}
		for _, h := range all {
			out[h] = "configured"
		}
		return out
	}
	return specdiff.Differences(hosts(was), hosts(is))
}
