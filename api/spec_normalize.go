package api

import (
	"path"
	"strings"

	"kontiki/internal/base/input"
)

// Normalize rewrites domains, paths and capabilities to the form that the cluster stores, such as dist for ./dist. It does not
// validate them. The server normalizes every request, so clients need not call it.
func (s *Spec) Normalize() {
	each(s.Domains, input.Domain)
	for i := range s.Volumes {
		s.Volumes[i].Path = containerPath(s.Volumes[i].Path)
	}
	if b := s.Build; b != nil {
		b.Context, b.Dockerfile, b.Output = input.Path(b.Context), input.Path(b.Dockerfile), input.Path(b.Output)
		if b.Context == "." || b.Output != "" && !b.Auto && !b.CustomizesAuto() { // "." is the default context, and a prebuilt site has none
			b.Context = ""
		}
		if b.Context != "" && b.Dockerfile == "" {
			b.Dockerfile = path.Join(b.Context, "Dockerfile")
		}
	}
	if h := s.Health; h != nil {
		update(h.Host, input.Domain)
		update(h.Path, input.URLPath)
	}
	if e := s.Edge; e != nil {
		update(e.NotFound, input.URLPath)
		update(e.DomainCheck, input.URLPath)
		for i, r := range e.Redirects {
			if host, _, _ := strings.Cut(r.From, "/"); !strings.HasSuffix(host, ":") {
				e.Redirects[i].From = input.Domain(host) + r.From[len(host):]
			}
		}
	}
	if r := s.Runtime; r != nil {
		each(r.Tmpfs, containerPath)
		for _, names := range [][]string{r.CapAdd, r.CapDrop} {
			each(names, func(name string) string { return strings.TrimPrefix(strings.ToUpper(input.Trim(name)), "CAP_") })
		}
		each(r.ExtraHosts, func(entry string) string { return strings.Replace(entry, "=", ":", 1) })
		update(r.StopSignal, strings.ToUpper)
		for i, m := range r.Mounts {
			r.Mounts[i].Source, r.Mounts[i].Target = containerPath(m.Source), containerPath(m.Target)
		}
	}
}

// containerPath removes a trailing slash from a mount path. A path with other redundant parts is returned unchanged, so that
// validation rejects it.
func containerPath(p string) string {
	if clean := path.Clean(p); clean+"/" == p {
		return clean
	}
	return p
}

func each(all []string, normalize func(string) string) {
	for i, s := range all {
		all[i] = normalize(s)
	}
}

func update(s *string, normalize func(string) string) {
	if s != nil {
		*s = normalize(*s)
	}
}
