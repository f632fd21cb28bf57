package config

import (
	"cmp"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
)

// key is one key of the project file: what it is for, and how it is read. This table is the one place that knows the
// keys: what is not in it is unknown, and the documentation and the command line's flags are made of it.
type key struct {
	name string
	form string // what is written behind it, for people
	doc  string
	// example is a line of a project file that has the key, "" where the form says it all.
	example string
	flag    Flag  // without a name where the command line has none
	keys    []key // below it
	set     func(d *decoder, it *item) error
}

func names(keys []key) []string {
	all := make([]string, len(keys))
	for i, k := range keys {
		all[i] = k.name
	}
	return all
}

func find(keys []key, name string) *key {
	for i := range keys {
		if keys[i].name == name {
			return &keys[i]
		}
	}
	return nil
}

const (
	keyEnvironments = "environments"
	keyEnvFile      = "env_file"
)

// projectKeys are the keys at the top.
var projectKeys = append(versionKeys(),
	key{name: keyEnvironments, form: "name: keys", doc: "Overlays by name of the environment, each with any of the keys above. Its maps are merged with those above; other values replace them. " +
		"kontiki deploy --environment chooses one."})

// versionKeys are those that an environment may have too.
func versionKeys() []key {
	return append([]key{
		{name: "project", form: "text", doc: "Name of the project. --project wins over it.",
			flag: Flag{Name: "project", Short: "p", Help: "the project; it is created if it does not exist"},
			set:  value(text, func(p *Project, v string) { p.Name = cmp.Or(v, p.Name) })},
		{name: "image", form: "text or keys", doc: "Deploy this container image instead of the folder. A text is taken as the reference.", keys: imageKeys()},
		{name: "git", form: "text or keys", doc: "Deploy this git repository instead of the folder. A text is taken as the URL.", keys: gitKeys()},
		{name: "replicas", form: "number, all or auto", doc: "Number of nodes that run the project. auto, the default, means all for a site and 1 for a container.",
			flag: Flag{Name: "replicas", Help: "`number` of nodes that run it, or all (default all for a site, 1 for a container)"},
			set:  value(parseReplicas, func(p *Project, v fsm.Replicas) { p.Spec.Replicas = &v })},
		{name: "port", form: "number", doc: "Port that the container listens on. Default: the one that its image exposes.",
			flag: Flag{Name: "port", Form: Number, Help: "`port` that the container listens on (default the one that its image exposes)"},
			set:  value(parseInt, func(p *Project, v int) { p.Spec.Port = &v })},
		{name: "command", form: "list or text", doc: "Command of the container, instead of the image's own.",
			set: words(func(p *Project, v []string) { p.Spec.Command = v })},
		{name: "env", form: "name: value, or a list of NAME=VALUE", doc: "Environment variables of the container. ${NAME} stands for a variable of the environment that kontiki deploy runs in. " +
			"Do not write secrets into files: store them with kontiki env set.",
			flag: Flag{Name: "env", Short: "e", Form: Variables, Help: "environment variable of the container, as `NAME=VALUE`; NAME alone takes the value from this command's environment, where other users of the machine cannot see it; repeatable"},
			set:  environment},
		{name: keyEnvFile, form: "text or list", doc: "Files with a NAME=VALUE on each line. kontiki deploy reads them where it runs, and does not upload them. env wins over them.",
			flag: Flag{Name: "env-file", Form: Variables, Help: "`file` with a NAME=VALUE or NAME on each line; repeatable"},
			set:  environmentFiles},
		{name: "health", form: "keys", doc: "Health check: a version has to pass it before it serves, and is checked from then on.", keys: healthKeys()},
		{name: "resources", form: "keys", doc: "Limits of the container.", keys: resourceKeys()},
		{name: "volumes", form: "list of name:/path[:ro]", doc: "Named volumes. They are on one node: the service runs only there, and is down while that node is. The old container stops before the new one starts; see overlap.",
			set: volumes},
		{name: "image_volumes", form: "keep or fresh", doc: "What happens to data that containers write to the VOLUME paths of their image. keep, the default for one replica: they stay until the project is deleted, as in a named volume. fresh, the default for several replicas and for previews: each container starts with the files of the image.",
			set: value(oneOf(fsm.ImageVolumesKeep, fsm.ImageVolumesFresh), func(p *Project, v fsm.ImageVolumes) { p.Spec.ImageVolumes = &v })},
		{name: "domains", form: "list or text", doc: "Host names of the project, besides <project>.<base domain>. Those added with kontiki projects domains are kept.",
			flag: Flag{Name: "domain", Form: List, Help: "`host` name of the project from this version on; repeatable"},
			set:  domains},
		{name: "stop_grace", form: "duration", doc: "Time between the signal to stop and killing the container. Default 10s.",
			flag: Flag{Name: "stop-grace", Form: Duration, Help: "time between the signal to stop and killing the container (default 10s)"},
			set:  value(parseDuration, func(p *Project, v fsm.Millis) { p.Spec.StopGrace = &v })},
		{name: "drain", form: "duration", doc: "How long a replaced container may take to finish its requests before it is told to stop. This holds where the old and the new container run at the same time. Default 5m.",
			set: value(parseDuration, func(p *Project, v fsm.Millis) { p.Spec.Drain = &v })},
		{name: "response_timeout", form: "duration", doc: "How long the application may take to begin its response. After that the user gets status 504. Default 10m.",
			set: value(parseDuration, func(p *Project, v fsm.Millis) { p.Spec.ResponseTimeout = &v })},
		{name: "entrypoint", form: "list or text", doc: "Entry point of the container, instead of the image's own.",
			set: words(func(p *Project, v []string) { runs(p).Entrypoint = v })},
		{name: "user", form: "text", doc: "User that the container runs as, instead of the image's own: a name or a number, optionally with :group.",
			set: value(text, func(p *Project, v string) { runs(p).User = &v })},
		{name: "init", form: "true or false", doc: "Run an init process in the container. It forwards signals and reaps zombie processes.",
			set: value(parseBool, func(p *Project, v bool) { runs(p).Init = &v })},
		{name: "read_only", form: "true or false", doc: "Make the container's file system read-only. Volumes and tmpfs stay writable.",
			set: value(parseBool, func(p *Project, v bool) { runs(p).ReadOnly = &v })},
		{name: "tmpfs", form: "list or text", doc: "Paths in the container that are kept in memory, such as /tmp.",
			set: texts(func(p *Project, v []string) { runs(p).Tmpfs = v })},
		{name: "shm_size", form: "size", doc: "Size of /dev/shm. Default 64MiB.", set: value(ParseSize, func(p *Project, v int64) { runs(p).ShmSize = &v })},
		{name: "ulimits", form: "name: number, or soft:hard", doc: "Limits of each process, such as nofile: 65536.", set: ulimits},
		{name: "overlap", form: "true or false", doc: "Let the old and the new container run at the same time, although they share volumes.",
			set: value(parseBool, func(p *Project, v bool) { p.Spec.Overlap = &v })},
		{name: "build", form: "keys", doc: "How the source is built into an image or a site.", keys: buildKeys()},
		{name: "rollback_window", form: "duration", doc: "Roll back automatically if the version becomes unhealthy within this time after the switch. Default: never.",
			flag: Flag{Name: "rollback-window", Form: Duration, Help: "roll back automatically if the version becomes unhealthy within this time after the switch"},
			set:  value(parseDuration, func(p *Project, v fsm.Millis) { p.Spec.RollbackWindow = &v })},
	}, edgeKeys()...)
}

// edgeKeys are about what the ingress does with requests.
func edgeKeys() []key {
	return []key{
		{name: "https", form: "on, off or only", example: "https: only", doc: "What happens to requests over plain HTTP. on, the default: they are redirected to HTTPS once the host has a certificate. off: they are answered, and no certificate is ordered. only: they are never answered with content.",
			set: value(parseHTTPS, func(p *Project, v fsm.HTTPSMode) { edge(p).HTTPS = &v })},
		{name: "hsts", form: "duration", example: "hsts: 8760h", doc: "How long browsers use only HTTPS after a visit, such as 8760h, which is a year. It cannot be taken back from browsers that have seen it. Default: not said.",
			set: value(parseDuration, func(p *Project, v fsm.Millis) { edge(p).HSTS = &v })},
		{name: "redirects", form: "from: to, or a list of {from, to, status}", example: "redirects: {www.example.org: https://example.org, /old/*: /new/:splat}", doc: "Redirects; the first that matches counts. from is a path, a host, or a host with a path; hosts have to be in domains. A path may end in *, and :splat in to stands for what * matches. " +
			"The query is kept. A host that leads to a host without a path keeps the path too. Default status 308.", set: redirects},
		{name: "headers", form: "path: {Name: value}, or Name: value", example: "headers: {/assets/*: {Cache-Control: \"public, max-age=86400\"}}", doc: "Headers of the responses, by path, which may end in *; without a path for all. An empty value (\"\") removes the header. Errors and redirects keep their own Cache-Control.", set: headers},
		{name: "spa", form: "true or false", example: "spa: true", doc: "For a site that is a single-page application: unknown paths without a file extension get index.html with status 200.",
			flag: Flag{Name: "spa", Form: Switch, Help: "the site is a single-page application: unknown paths without a file extension get index.html"},
			set:  value(parseBool, func(p *Project, v bool) { edge(p).SPA = &v })},
		{name: "not_found", form: "text", example: "not_found: /errors/404.html", doc: "Path of the site's page for what does not exist. Default /404.html.",
			set: value(text, func(p *Project, v string) { edge(p).NotFound = &v })},
		{name: "access", form: "keys", example: "access: {networks: [10.0.0.0/8]}", doc: "Who may use the project, its previews and its old versions: users with a password, and everybody in the networks. Default: everybody.", keys: []key{
			{name: "users", form: "name: hash", doc: "User names with bcrypt hashes of their passwords. kontiki hash-password makes a hash.", set: users},
			{name: "networks", form: "list or text", doc: "Addresses or networks, such as 10.0.0.0/8, that need no password.",
				set: texts(func(p *Project, v []string) { made(&edge(p).Access).Networks = v })},
		}},
		{name: "limits", form: "keys", example: "limits: {body: 100MiB, time: 5m}", doc: "Limits of one request.", keys: []key{
			{name: "body", form: "size", doc: "Size of its body. A larger one gets status 413. Default: no limit.",
				set: value(ParseSize, func(p *Project, v int64) { made(&edge(p).Limits).Body = v })},
			{name: "time", form: "duration", doc: "Time from its beginning to the end of its response. Default: no limit.",
				set: value(parseDuration, func(p *Project, v fsm.Millis) { made(&edge(p).Limits).Time = v })},
		}},
		{name: "protocol", form: "http1 or h2c", example: "protocol: h2c", doc: "Protocol of the container. h2c is HTTP/2 without TLS, as gRPC servers speak it. Default http1.",
			set: value(oneOf(fsm.ProtocolHTTP1, fsm.ProtocolH2C), func(p *Project, v fsm.Protocol) { edge(p).Protocol = &v })},
		{name: "domain_check", form: "text", example: "domain_check: /internal/domains", doc: "Path of the application that is asked, with ?domain=<host>, whether an unknown host belongs to one of its customers. After a status of 200 to 299 the host leads to the project and gets a certificate.",
			set: value(text, func(p *Project, v string) { edge(p).DomainCheck = &v })},
	}
}

func edge(p *Project) *api.EdgeSpec { return made(&p.Spec.Edge) }

func runs(p *Project) *api.RuntimeSpec { return made(&p.Spec.Runtime) }

func imageKeys() []key {
	image := func(p *Project) *fsm.Image { return made(&p.Image) }
	return []key{
		{name: "reference", form: "text", doc: "Name of the image, such as registry.example.org/team/app:1.2.",
			flag: Flag{Name: "image", Help: "deploy this container image"},
			set:  value(text, func(p *Project, v string) { image(p).Reference = v })},
		{name: "credential", form: "text", doc: "Name of a stored credential for the registry.",
			set: value(text, func(p *Project, v string) { image(p).Credential = v })},
		{name: "pull", form: "missing, always or never", doc: "When to pull the image from its registry: always, never, or missing, the default: only if the node that pulls does not have it.",
			flag: Flag{Name: "pull", Help: "for --image, when to pull it from its registry: missing (the default), always or never"},
			set:  value(oneOf(fsm.PullMissing, fsm.PullAlways, fsm.PullNever), func(p *Project, v fsm.PullPolicy) { image(p).Pull = v })},
	}
}

func gitKeys() []key {
	git := func(p *Project) *fsm.Git { return made(&p.Git) }
	return []key{
		{name: "url", form: "text", doc: "https or ssh address, without credentials.",
			flag: Flag{Name: "git", Help: "deploy this git repository: an https or ssh URL, or a path on the node that builds, if the cluster allows that"},
			set:  value(text, func(p *Project, v string) { git(p).URL = v })},
		{name: "ref", form: "text", doc: "Branch, tag or commit. Default: the repository's default branch.",
			flag: Flag{Name: "ref", Help: "for --git: branch, tag or commit (default the repository's default branch)"},
			set:  value(text, func(p *Project, v string) { git(p).Ref = v })},
		{name: "credential", form: "text", doc: "Name of a stored credential for the git server.",
			flag: Flag{Name: "credential", Help: "name of the stored credential for the git server or registry"},
			set:  value(text, func(p *Project, v string) { git(p).Credential = v })},
		{name: "submodules", form: "true or false", doc: "Clone submodules too.",
			flag: Flag{Name: "submodules", Form: Switch, Help: "for --git: clone its submodules too"},
			set:  value(parseBool, func(p *Project, v bool) { git(p).Submodules = v })},
		{name: "lfs", form: "true or false", doc: "Fetch the files in git LFS too.",
			flag: Flag{Name: "lfs", Form: Switch, Help: "for --git: fetch its LFS files too"},
			set:  value(parseBool, func(p *Project, v bool) { git(p).LFS = v })},
	}
}

func healthKeys() []key {
	health := func(p *Project) *api.HealthSpec { return made(&p.Spec.Health) }
	return []key{
		{name: "type", form: "http, tcp, command or docker", doc: "Kind of check. Default: the image's own if it has one, else http if a path is given, else tcp.",
			flag: Flag{Name: "health", Help: "kind of health check: http, tcp, command or docker, which is the image's own (default docker if the image has a check, else http if a path is given, else tcp)"},
			set:  value(oneOf(fsm.HealthHTTP, fsm.HealthTCP, fsm.HealthCommand, fsm.HealthDocker), func(p *Project, v fsm.HealthType) { health(p).Type = &v })},
		{name: "path", form: "text", doc: "Path that must answer with a status below 400. Default /.",
			flag: Flag{Name: "health-path", Help: "`path` that must answer with a status below 400 (default /)"},
			set:  value(text, func(p *Project, v string) { health(p).Path = &v })},
		{name: "host", form: "text", doc: "Host header of the HTTP check. Default: the first of the domains, else the project's own host.",
			set: value(text, func(p *Project, v string) { health(p).Host = &v })},
		{name: "command", form: "list or text", doc: "Command that runs in the container and must end with exit code 0.",
			set: words(func(p *Project, v []string) { health(p).Command = v })},
		{name: "interval", form: "duration", doc: "Time between two checks. Default 30s.",
			flag: Flag{Name: "health-interval", Form: Duration, Help: "time between two checks (default 30s)"},
			set:  value(parseDuration, func(p *Project, v fsm.Millis) { health(p).Interval = &v })},
		{name: "timeout", form: "duration", doc: "Time limit of one check. Default 10s.",
			flag: Flag{Name: "health-timeout", Form: Duration, Help: "time limit of one check (default 10s)"},
			set:  value(parseDuration, func(p *Project, v fsm.Millis) { health(p).Timeout = &v })},
		{name: "retries", form: "number", doc: "Number of checks in a row that must fail before the container is unhealthy. Default 3.",
			flag: Flag{Name: "health-retries", Form: Number, Help: "number of checks in a row that must fail before it is unhealthy (default 3)"},
			set:  value(parseInt, func(p *Project, v int) { health(p).Retries = &v })},
		{name: "start_period", form: "duration", doc: "Time after the start in which failed checks do not count. Default 40s.",
			flag: Flag{Name: "health-start-period", Form: Duration, Help: "time after the start in which failed checks do not count (default 40s)"},
			set:  value(parseDuration, func(p *Project, v fsm.Millis) { health(p).StartPeriod = &v })},
	}
}

func resourceKeys() []key {
	resources := func(p *Project) *fsm.Resources { return made(&p.Spec.Resources) }
	return []key{
		{name: "memory", form: "size", doc: "Memory, such as 512MiB.", set: value(ParseSize, func(p *Project, v int64) { resources(p).Memory = v })},
		{name: "cpus", form: "number", doc: "Number of cores, such as 1.5.", set: value(parseCPUs, func(p *Project, v int64) { resources(p).MilliCPU = v })},
		{name: "pids", form: "number", doc: "Number of processes and threads.", set: value(parseInt, func(p *Project, v int) { resources(p).Pids = int64(v) })},
	}
}

func buildKeys() []key {
	build := func(p *Project) *fsm.Build { return made(&p.Spec.Build) }
	return []key{
		{name: "dockerfile", form: "text", doc: "Path of the Dockerfile in the source. Default Dockerfile.",
			set: value(text, func(p *Project, v string) { build(p).Dockerfile = v })},
		{name: "target", form: "text", doc: "Stage of the Dockerfile to build.", set: value(text, func(p *Project, v string) { build(p).Target = v })},
		{name: "args", form: "name: value, or a list of NAME=VALUE", doc: "Build arguments. Do not use them for secrets: they are visible in the image.", set: arguments},
		{name: "no_cache", form: "true or false", doc: "Build without the cache.", set: value(parseBool, func(p *Project, v bool) { build(p).NoCache = v })},
		{name: "credential", form: "text", doc: "Name of the stored credential for the registry of private base images. If a node reads this file, you must name the credential with --build-credential too.",
			flag: Flag{Name: "build-credential", Help: "name of the stored `credential` for the registry of private base images; a kontiki.yaml that a node reads may only use the one given here"},
			set:  value(text, func(p *Project, v string) { build(p).Credential = cmp.Or(v, build(p).Credential) })},
		{name: "ssh", form: "text", doc: "Name of a stored credential of kind ssh. Build steps use its key with RUN --mount=type=ssh. If a node reads this file, you must name the credential with --build-ssh too.",
			flag: Flag{Name: "build-ssh", Help: "name of a stored `credential` of kind ssh, for build steps with RUN --mount=type=ssh; a kontiki.yaml that a node reads may only use the one given here"},
			set:  value(text, func(p *Project, v string) { build(p).SSH = cmp.Or(v, build(p).SSH) })},
		{name: "output", form: "text", doc: "Directory of the source that is the static site. A Dockerfile is then ignored.",
			set: value(text, func(p *Project, v string) { build(p).Output = v })},
	}
}

// made gives what a pointer leads to, made when it is not there.
func made[T any](p **T) *T {
	if *p == nil {
		*p = new(T)
	}
	return *p
}

var errEmpty = invalid("give a value, or leave the key out", "is empty")

func text(s string) (string, error) {
	if s == "" {
		return "", errEmpty
	}
	return s, nil
}

func oneOf[T ~string](all ...T) func(string) (T, error) {
	return func(s string) (T, error) {
		if s == "" {
			return "", errEmpty
		}
		var known []string
		for _, v := range all {
			if string(v) == s {
				return v, nil
			}
			known = append(known, string(v))
		}
		return "", invalid("give one of these", "%q is not one of %s", s, strings.Join(known, ", "))
	}
}
