package config

import (
	"cmp"
	"path"
	"strings"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/base/input"
)

// key describes one key of the project file and how to decode it. The key table is the single source of truth: any
// other key is unknown, and the documentation and the CLI flags are generated from it.
type key struct {
	name string
	form string // the value's type, as shown in the documentation
	doc  string
	// example is a sample line that uses the key, or "" if form is clear enough.
	example string
	flag    Flag  // has no name if the key has no flag
	keys    []key // nested keys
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

// projectKeys are the top-level keys.
var projectKeys = append(versionKeys(),
	key{name: keyEnvironments, form: "name: keys", doc: "Per-environment overrides, each with any of the keys above. Maps are merged with the top-level ones; other values replace them. " +
		"kontiki deploy --environment chooses one."})

// versionKeys returns the keys that an environment overlay can also set.
func versionKeys() []key {
	return append([]key{
		{name: "project", form: "text", doc: "Name of the project. --project overrides it.",
			flag: Flag{Name: "project", Short: "p", Help: "name of the project; it is created if it does not exist"},
			set:  value(text, func(p *Project, v string) { p.Name = cmp.Or(v, p.Name) })},
		{name: "image", form: "text or keys", doc: "Deploy this container image instead of the folder. A plain string sets the image reference.", keys: imageKeys()},
		{name: "git", form: "text or keys", doc: "Deploy this git repository instead of the folder. A plain string sets the repository URL.", keys: gitKeys()},
		{name: keyCompose, form: "text, list or keys", keys: composeKeys(),
			doc: "Deploy the services of a compose file, even if the source has a Dockerfile or an index.html. A plain string or a list sets the compose files."},
		{name: "replicas", form: "number, all or auto", doc: "Number of nodes that run the project. auto, the default, means all for a site and 1 for a container.",
			flag: Flag{Name: "replicas", Help: "`number` of replicas, or all (default all for a site, 1 for a container)"},
			set:  value(parseReplicas, func(p *Project, v fsm.Replicas) { p.Spec.Replicas = &v })},
		{name: "port", form: "number", doc: "Port that the container listens on. Default: the one that its image exposes.",
			flag: Flag{Name: "port", Form: Number, Help: "`port` that the container listens on (default the one that its image exposes)"},
			set:  value(input.Int, func(p *Project, v int) { p.Spec.Port = &v })},
		{name: "command", form: "list or text", doc: "Overrides the image's default command.",
			set: words(func(p *Project, v []string) { p.Spec.Command = v })},
		{name: "release", form: "list or text", doc: "Command that runs once in the new image before its containers start, such as a database migration. If it fails, the deployment fails. Rollbacks and previews skip it.",
			set: words(func(p *Project, v []string) { p.Spec.Release = v })},
		{name: "jobs", form: "name: keys", set: jobs,
			doc: "Commands that run in the deployment's image, on a schedule or with kontiki jobs run. A job has the keys command, triggers, timeout and retries; triggers is written as in a compose file."},
		{name: "env", form: "name: value, or a list of NAME=VALUE", doc: "Environment variables of the container. ${NAME} stands for a variable of the environment that kontiki deploy runs in. " +
			"Do not write secrets into files: store them with kontiki env set.",
			flag: Flag{Name: "env", Short: "e", Form: Variables, Help: "environment variable of the container, as `NAME=VALUE`; NAME alone takes the value from this command's environment, where other users of the machine cannot see it; repeatable"},
			set:  environment},
		{name: keyEnvFile, form: "text or list", doc: "Files with a NAME=VALUE on each line. kontiki deploy reads them locally and does not upload them. env overrides them.",
			flag: Flag{Name: "env-file", Form: Variables, Help: "`file` with a NAME=VALUE or NAME on each line; repeatable"},
			set:  environmentFiles},
		{name: "health", form: "keys", doc: "Health check. A deployment must pass it before it goes live, and is checked continuously afterwards.", keys: healthKeys()},
		{name: "resources", form: "keys", doc: "Resource limits of the container.", keys: resourceKeys()},
		{name: "volumes", form: "list of name:/path[:ro]", doc: "Named volumes. They are stored on one node: the service runs only there, and is unavailable while that node is down. The old container stops before the new one starts; see overlap.",
			set: volumes},
		{name: "snapshots", form: "duration or keys", keys: snapshotKeys(),
			doc: "Snapshot the volumes of all services on a schedule, and before a deployment runs a migration or replaces a container that has volumes. A plain duration, such as 1h, sets the interval. Default: off."},
		{name: "image_volumes", form: "keep or fresh", doc: "What happens to data in the image's VOLUME paths. keep (the default for one replica): it is kept until the project is deleted, like a named volume. fresh (the default for several replicas and for previews): each container starts with the image's files.",
			set: value(oneOf(fsm.ImageVolumesKeep, fsm.ImageVolumesFresh), func(p *Project, v fsm.ImageVolumes) { p.Spec.ImageVolumes = &v })},
		{name: "domains", form: "list or text", doc: "Domains of the project, in addition to <project>.<base domain>. A wildcard such as *.example.org matches one label. Those added with kontiki projects domains are kept.",
			flag: Flag{Name: "domain", Form: List, Help: "custom domain (`host` name) to add to the project with this deployment; repeatable"},
			set:  domains},
		{name: "stop_grace", form: "duration", doc: "Time between the stop signal and killing the container. Default 10s.",
			flag: Flag{Name: "stop-grace", Form: Duration, Help: "time between the stop signal and killing the container (default 10s)"},
			set:  value(parseDuration, func(p *Project, v fsm.Millis) { p.Spec.StopGrace = &v })},
		{name: "drain", form: "duration", doc: "How long a replaced container may take to finish its requests before it is stopped. Applies when the old and new containers overlap. Default 5m.",
			set: value(parseDuration, func(p *Project, v fsm.Millis) { p.Spec.Drain = &v })},
		{name: "response_timeout", form: "duration", doc: "How long the application may take to start its response before the client gets status 504. Default 10m.",
			set: value(parseDuration, func(p *Project, v fsm.Millis) { p.Spec.ResponseTimeout = &v })},
		{name: "entrypoint", form: "list or text", doc: "Overrides the image's entrypoint.",
			set: words(func(p *Project, v []string) { runs(p).Entrypoint = v })},
		{name: "user", form: "text", doc: "User that the container runs as, instead of the image's own: a name or a number, optionally with :group.",
			set: value(text, func(p *Project, v string) { runs(p).User = &v })},
		{name: "init", form: "true or false", doc: "Run an init process in the container. It forwards signals and reaps zombie processes.",
			set: value(input.Bool, func(p *Project, v bool) { runs(p).Init = &v })},
		{name: "read_only", form: "true or false", doc: "Make the container's file system read-only. Volumes and tmpfs stay writable.",
			set: value(input.Bool, func(p *Project, v bool) { runs(p).ReadOnly = &v })},
		{name: "tmpfs", form: "list or text", doc: "Paths in the container that are kept in memory, such as /tmp.",
			set: texts(func(p *Project, v []string) { runs(p).Tmpfs = v })},
		{name: "shm_size", form: "size", doc: "Size of /dev/shm. Default 64MiB.", set: value(ParseSize, func(p *Project, v int64) { runs(p).ShmSize = &v })},
		{name: "ulimits", form: "name: number, or soft:hard", doc: "Per-process resource limits (ulimits), such as nofile: 65536.", set: ulimits},
		{name: "cap_add", form: "list or text", doc: "Linux capabilities to add, such as NET_RAW for ping. Those beyond Docker's defaults require a host right: see kontiki host-rights grant.",
			set: texts(func(p *Project, v []string) { runs(p).CapAdd = v })},
		{name: "overlap", form: "true or false", doc: "Let the old and the new container run at the same time, although they share volumes.",
			set: value(input.Bool, func(p *Project, v bool) { p.Spec.Overlap = &v })},
		{name: "network", form: "keys", doc: "The project's private network, its links to other projects, and published ports.", keys: networkKeys()},
		{name: "build", form: "text or keys", doc: "How the source is built into an image or a site. A plain string sets the build context.", keys: buildKeys()},
		{name: "rollback_window", form: "duration", doc: "Roll back automatically if the deployment becomes unhealthy within this time after going live. Default: never.",
			flag: Flag{Name: "rollback-window", Form: Duration, Help: "roll back automatically if the deployment becomes unhealthy within this time after going live"},
			set:  value(parseDuration, func(p *Project, v fsm.Millis) { p.Spec.RollbackWindow = &v })},
	}, edgeKeys()...)
}

// edgeKeys returns the keys that configure how the ingress handles requests.
func edgeKeys() []key {
	return []key{
		{name: "https", form: "on, off or only", example: "https: only", doc: "How plain HTTP requests are handled. on (the default): redirected to HTTPS once the host has a certificate. off: served, and no certificate is requested. only: content is never served over HTTP.",
			set: value(parseHTTPS, func(p *Project, v fsm.HTTPSMode) { edge(p).HTTPS = &v })},
		{name: "hsts", form: "duration", example: "hsts: 365d", doc: "How long browsers use only HTTPS after a visit, such as 365d. It cannot be revoked in browsers that have seen it. Default: no HSTS header.",
			set: value(parseDuration, func(p *Project, v fsm.Millis) { edge(p).HSTS = &v })},
		{name: "redirects", form: "from: to, or a list of {from, to, status}", example: "redirects: {www.example.org: https://example.org, /old/*: /new/:splat}", doc: "Redirects; the first match applies. from is a path, a host, or a host and path; hosts must be in domains. A path may end in *, and :splat in to is replaced with what * matched; :name matches one segment. " +
			"The query string is kept. A redirect from a host to a host without a path also keeps the path. Default status 308.", set: redirects},
		{name: "headers", form: "path: {Name: value}, or Name: value", example: "headers: {/assets/*: {Cache-Control: \"public, max-age=86400\"}}", doc: "Response headers by path, which may end in *; headers without a path apply to all. An empty value (\"\") removes the header. Errors and redirects keep their own Cache-Control.", set: headers},
		{name: "spa", form: "true or false", example: "spa: true", doc: "For a site that is a single-page application: unknown paths that have no file extension, or that a browser navigates to, get index.html with status 200.",
			flag: Flag{Name: "spa", Form: Switch, Help: "the site is a single-page application: unknown paths without a file extension get index.html"},
			set:  value(input.Bool, func(p *Project, v bool) { edge(p).SPA = &v })},
		{name: "not_found", form: "text", example: "not_found: /errors/404.html", doc: "Path of the site's 404 page. Default /404.html.",
			set: value(text, func(p *Project, v string) { edge(p).NotFound = &v })},
		{name: "access", form: "keys", example: "access: {networks: [10.0.0.0/8]}", doc: "Restricts the project, its previews and its old deployments to users with a password and to clients in the networks. Default: public.", keys: []key{
			{name: "users", form: "name: hash", doc: "Usernames with bcrypt password hashes. Generate a hash with kontiki hash-password.", set: users},
			{name: "networks", form: "list or text", doc: "Addresses or networks, such as 10.0.0.0/8, that need no password.",
				set: texts(func(p *Project, v []string) { orNew(&edge(p).Access).Networks = v })},
		}},
		{name: "limits", form: "keys", example: "limits: {body: 100MiB, time: 5m}", doc: "Per-request limits.", keys: []key{
			{name: "body", form: "size", doc: "Maximum size of the request body. A larger one gets status 413. Default: no limit.",
				set: value(ParseSize, func(p *Project, v int64) { orNew(&edge(p).Limits).Body = v })},
			{name: "time", form: "duration", doc: "Maximum time from the start of a request to the end of its response. Default: no limit.",
				set: value(parseDuration, func(p *Project, v fsm.Millis) { orNew(&edge(p).Limits).Time = v })},
		}},
		{name: "protocol", form: "http1 or h2c", example: "protocol: h2c", doc: "Protocol of the container. h2c is HTTP/2 without TLS, as used by gRPC servers. Default http1.",
			set: value(oneOf(fsm.ProtocolHTTP1, fsm.ProtocolH2C), func(p *Project, v fsm.Protocol) { edge(p).Protocol = &v })},
		{name: "domain_check", form: "text", example: "domain_check: /internal/domains", doc: "Application path that Kontiki requests with ?domain=<host> to check whether an unknown host belongs to a customer. After a 2xx response the host is routed to the project and gets a certificate.",
			set: value(text, func(p *Project, v string) { edge(p).DomainCheck = &v })},
	}
}

func edge(p *Project) *api.EdgeSpec { return orNew(&p.Spec.Edge) }

func runs(p *Project) *api.RuntimeSpec { return orNew(&p.Spec.Runtime) }

func imageKeys() []key {
	image := func(p *Project) *fsm.Image { return orNew(&p.Image) }
	return []key{
		{name: "reference", form: "text", doc: "Name of the image, such as registry.example.org/team/app:1.2.",
			flag: Flag{Name: "image", Help: "deploy this container image"},
			set:  value(text, func(p *Project, v string) { image(p).Reference = v })},
		{name: "credential", form: "text", doc: "Name of a stored credential for the registry.",
			set: value(text, func(p *Project, v string) { image(p).Credential = v })},
		{name: "pull", form: "missing, always or never", doc: "When to pull the image from its registry: always, never, or missing (the default), which pulls only if the node does not have it.",
			flag: Flag{Name: "pull", Help: "for --image, when to pull it from its registry: missing (the default), always or never"},
			set:  value(oneOf(fsm.PullMissing, fsm.PullAlways, fsm.PullNever), func(p *Project, v fsm.PullPolicy) { image(p).Pull = v })},
	}
}

func gitKeys() []key {
	git := func(p *Project) *fsm.Git { return orNew(&p.Git) }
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
			set:  value(input.Bool, func(p *Project, v bool) { git(p).Submodules = v })},
		{name: "lfs", form: "true or false", doc: "Fetch the files in git LFS too.",
			flag: Flag{Name: "lfs", Form: Switch, Help: "for --git: fetch its LFS files too"},
			set:  value(input.Bool, func(p *Project, v bool) { git(p).LFS = v })},
	}
}

func healthKeys() []key {
	health := func(p *Project) *api.HealthSpec { return orNew(&p.Spec.Health) }
	return []key{
		{name: "type", form: "http, tcp, command or docker", doc: "Kind of check. Default: the image's own if it has one, else http if a path is given, else tcp.",
			flag: Flag{Name: "health", Help: "kind of health check: http, tcp, command or docker, which is the image's own (default docker if the image has a check, else http if a path is given, else tcp)"},
			set:  value(oneOf(fsm.HealthHTTP, fsm.HealthTCP, fsm.HealthCommand, fsm.HealthDocker), func(p *Project, v fsm.HealthType) { health(p).Type = &v })},
		{name: "path", form: "text", doc: "Path that must return a status below 400. Default /.",
			flag: Flag{Name: "health-path", Help: "`path` that must return a status below 400 (default /)"},
			set:  value(text, func(p *Project, v string) { health(p).Path = &v })},
		{name: "host", form: "text", doc: "Host header of the HTTP check. Default: the first of the domains, else the project's own host.",
			set: value(text, func(p *Project, v string) { health(p).Host = &v })},
		{name: "command", form: "list or text", doc: "Command that runs in the container and must exit with code 0.",
			set: words(func(p *Project, v []string) { health(p).Command = v })},
		{name: "interval", form: "duration", doc: "Time between two checks. Default 30s.",
			flag: Flag{Name: "health-interval", Form: Duration, Help: "time between two checks (default 30s)"},
			set:  value(parseDuration, func(p *Project, v fsm.Millis) { health(p).Interval = &v })},
		{name: "timeout", form: "duration", doc: "Timeout of one check. Default 10s.",
			flag: Flag{Name: "health-timeout", Form: Duration, Help: "timeout of one check (default 10s)"},
			set:  value(parseDuration, func(p *Project, v fsm.Millis) { health(p).Timeout = &v })},
		{name: "retries", form: "number", doc: "Number of consecutive failed checks before the container is unhealthy. Default 3.",
			flag: Flag{Name: "health-retries", Form: Number, Help: "number of consecutive failed checks before the container is unhealthy (default 3)"},
			set:  value(input.Int, func(p *Project, v int) { health(p).Retries = &v })},
		{name: "start_period", form: "duration", doc: "Time after startup during which failed checks are ignored. Default 40s.",
			flag: Flag{Name: "health-start-period", Form: Duration, Help: "time after startup during which failed checks are ignored (default 40s)"},
			set:  value(parseDuration, func(p *Project, v fsm.Millis) { health(p).StartPeriod = &v })},
	}
}

func resourceKeys() []key {
	resources := func(p *Project) *fsm.Resources { return orNew(&p.Spec.Resources) }
	return []key{
		{name: "memory", form: "size", doc: "Memory, such as 512MiB.", set: value(ParseSize, func(p *Project, v int64) { resources(p).Memory = v })},
		{name: "cpus", form: "number", doc: "Number of cores, such as 1.5.", set: value(parseCPUs, func(p *Project, v int64) { resources(p).MilliCPU = v })},
		{name: "pids", form: "number", doc: "Maximum number of processes and threads.", set: value(input.Int, func(p *Project, v int) { resources(p).Pids = int64(v) })},
	}
}

func buildKeys() []key {
	build := func(p *Project) *fsm.Build { return orNew(&p.Spec.Build) }
	inContext := func(p *Project, name string) string {
		if name = input.Path(name); path.IsAbs(name) {
			return name // validation rejects absolute paths later
		}
		return path.Join(input.Path(build(p).Context), name)
	}
	return []key{
		{name: "context", form: "text", doc: "Build context directory, such as services/api. The dockerfile and output paths are relative to it. Default: the root of the source.",
			set: value(text, func(p *Project, v string) { build(p).Context = v })},
		{name: "dockerfile", form: "text", doc: "Path of the Dockerfile. Default Dockerfile.",
			set: value(text, func(p *Project, v string) { build(p).Dockerfile = inContext(p, v) })},
		{name: "target", form: "text", doc: "Stage of the Dockerfile to build.", set: value(text, func(p *Project, v string) { build(p).Target = v })},
		{name: "args", form: "name: value, or a list of NAME=VALUE", doc: "Build arguments. Do not use them for secrets: they are visible in the image.", set: arguments},
		{name: "no_cache", form: "true or false", doc: "Build without the cache.", set: value(input.Bool, func(p *Project, v bool) { build(p).NoCache = v })},
		{name: "credential", form: "text", doc: "Name of the stored credential for the registry of private base images. For git and archive deployments, you must pass the credential with --build-credential too.",
			flag: Flag{Name: "build-credential", Help: "name of the stored `credential` for the registry of private base images; for git and archive deployments, kontiki.yaml can only use the credential given here"},
			set:  value(text, func(p *Project, v string) { build(p).Credential = cmp.Or(v, build(p).Credential) })},
		{name: "ssh", form: "text", doc: "Name of a stored credential of kind ssh. Build steps use its key with RUN --mount=type=ssh. For git and archive deployments, you must pass the credential with --build-ssh too.",
			flag: Flag{Name: "build-ssh", Help: "name of a stored `credential` of kind ssh, for build steps with RUN --mount=type=ssh; for git and archive deployments, kontiki.yaml can only use the credential given here"},
			set:  value(text, func(p *Project, v string) { build(p).SSH = cmp.Or(v, build(p).SSH) })},
		{name: "output", form: "text", doc: "Directory that contains the static site. If set, any Dockerfile is ignored.",
			set: value(text, func(p *Project, v string) { build(p).Output = inContext(p, v) })},
	}
}

// orNew returns *p, allocating it first if it is nil.
func orNew[T any](p **T) *T {
	if *p == nil {
		*p = new(T)
	}
	return *p
}

var errEmpty = invalid("set a value, or remove the key", "is empty")

func text(s string) (string, error) {
	if s = input.Trim(s); s == "" {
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
			if string(v) == input.Keyword(s) {
				return v, nil
			}
			known = append(known, string(v))
		}
		return "", invalid("use one of these values", "%q is not one of %s", s, strings.Join(known, ", "))
	}
}
