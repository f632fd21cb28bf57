package config

import (
	"path"
	"strings"

	"kontiki/fsm"
)

const keyCompose = "compose"

func composeKeys() []key {
	options := func(p *Project) *fsm.ComposeOptions { return orNew(&p.Spec.Compose) }
	return []key{
		{name: "files", form: "list or string", doc: "Compose files, relative to the source's root and merged in order. Default: compose.yaml or docker-compose.yml, and its override file.",
			flag: Flag{Name: "file", Short: "f", Form: List, Help: "compose `file`, relative to the source's root; repeatable"},
			set: texts(func(p *Project, files []string) {
				for i := range files {
					files[i] = path.Clean(strings.ReplaceAll(files[i], `\`, "/")) // PowerShell completes .\compose.yaml
				}
				options(p).Files = files
			})},
		{name: "profiles", form: "list or string", doc: "Profiles to enable. Default: COMPOSE_PROFILES.",
			flag: Flag{Name: "profile", Form: List, Help: "compose `profile` to enable; repeatable"},
			set:  texts(func(p *Project, v []string) { options(p).Profiles = v })},
		{name: "route", form: "SERVICE, SERVICE:PORT or none", doc: "Service that serves the project's URL. Default: inferred from the published ports.",
			flag: Flag{Name: "route", Help: "compose `service[:port]` that serves the project's URL, or none"},
			set:  value(text, func(p *Project, v string) { options(p).Route = v })},
		{name: "pull", form: "missing, always or never", doc: "When to pull the services' images. Default: each service's pull_policy.",
			set: value(oneOf(fsm.PullMissing, fsm.PullAlways, fsm.PullNever), func(p *Project, v fsm.PullPolicy) { options(p).Pull = v })},
	}
}
