package config

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/internal/base/testtier"
)

//go:fix inline
func ptr[T any](v T) *T { return new(v) }

// here returns the Reading that kontiki deploy uses.
func here(environment string, env map[string]string) Reading {
	return Reading{File: "kontiki.yaml", Environment: environment,
		Lookup: func(name string) (string, bool) { v, ok := env[name]; return v, ok },
		EnvFile: func(name string) ([]byte, error) {
			if name != "a.env" && name != "b.env" {
				return nil, errors.New("no such file " + name)
			}
			return []byte("# from " + name + "\n\nFROM=" + name + "\nONLY_" + strings.ToUpper(name[:1]) + "=1\nGREETING=file\n"), nil
		}}
}

func read(t *testing.T, content string, r Reading) Project {
	t.Helper()
	p, err := ReadProject([]byte(content), r)
	if err != nil {
		t.Fatalf("%v\n%s", err, content)
	}
	return p
}

func TestExampleIsValidAndComplete(t *testing.T) {
	content, err := os.ReadFile("../../" + ProjectExample)
	if err != nil {
		t.Fatal(err)
	}
	r := here("", nil)
	r.EnvFile = func(string) ([]byte, error) { return []byte("FROM_FILE=1\nLOG_LEVEL=none\n"), nil }
	p := read(t, string(content), r)
	want := Project{Name: "shop", Spec: api.Spec{
		Replicas: ptr(fsm.Replicas(2)), Port: new(8080), Command: []string{"/app/server", "--listen", ":8080"}, Release: []string{"/app/server", "migrate"},
		Env: map[string]string{"LOG_LEVEL": "info", "GREETING": "hello", "PRICE": "5 ${not a variable}", "FROM_FILE": "1"},
		Health: &api.HealthSpec{Type: ptr(fsm.HealthHTTP), Path: new("/healthz"), Interval: ptr(fsm.Millis(10_000)), Timeout: ptr(fsm.Millis(2_000)),
			Retries: new(3), StartPeriod: ptr(fsm.Millis(20_000)), Host: new("shop.example.org")},
		Resources:    &fsm.Resources{Memory: 512 << 20, MilliCPU: 1500, Pids: 200},
		Volumes:      []fsm.Volume{{Name: "data", Path: "/var/lib/shop"}, {Name: "assets", Path: "/srv/assets", ReadOnly: true}},
		ImageVolumes: ptr(fsm.ImageVolumesFresh),
		Domains:      []string{"shop.example.org", "www.shop.example.org"}, StopGrace: ptr(fsm.Millis(15_000)), ResponseTimeout: ptr(fsm.Millis(120_000)), Drain: ptr(fsm.Millis(600_000)), Overlap: new(true),
		Runtime: &api.RuntimeSpec{Entrypoint: []string{"/usr/bin/shop"}, User: new("1000:1000"), Init: new(true), ReadOnly: new(true), Tmpfs: []string{"/tmp"}, ShmSize: new(int64(256 << 20)), CapAdd: []string{"FSETID"},
			Ulimits: map[string]fsm.Ulimit{"nofile": {Soft: 65536, Hard: 65536}, "core": {}}},
		Build:          &fsm.Build{Dockerfile: "deploy/Dockerfile", Target: "release", Args: map[string]string{"EDITION": "full"}, Credential: "base-images", SSH: "deploy-key"},
		RollbackWindow: ptr(fsm.Millis(300_000)), RollbackOnErrors: new(true),
		Snapshots: &fsm.SnapshotPolicy{Every: 3_600_000, MaxPause: 10_000, KeepHourly: 24, KeepDaily: 7, KeepWeekly: 4},
		Failover:  &fsm.FailoverPolicy{MaxLoss: 7_200_000, Lease: 45_000},
		Jobs: []fsm.JobSpec{{Name: "report", Command: []string{"/app/server", "report"}, Timeout: 1_800_000, Retries: 2,
			Schedules: []fsm.JobSchedule{{Cron: "0 3 * * *", Timezone: "Europe/Berlin", Concurrency: fsm.ConcurrencyForbid, MissedFires: fsm.MissedFiresOne}}}},
		Network: &fsm.Network{Private: true, Links: []string{"billing"},
			Ports: []fsm.PublishedPort{{Port: 2222, Target: 22, Protocol: fsm.TCP}, {Port: 5353, Target: 5353, Protocol: fsm.UDP}}},
		Edge: &api.EdgeSpec{HTTPS: ptr(fsm.HTTPSOn), HSTS: ptr(fsm.Millis(8760 * 3600 * 1000)), SPA: new(false), NotFound: new("/errors/404.html"),
			Redirects: []fsm.Redirect{{From: "www.shop.example.org", To: "https://shop.example.org"}, {From: "/catalogue/*", To: "/products/:splat", Status: 301},
				{From: "/sale", To: "/offers", Status: 302}},
			Headers: []fsm.HeaderRule{{Path: "/*", Set: map[string]string{"X-Frame-Options": "DENY", "X-Powered-By": ""}},
				{Path: "/assets/*", Set: map[string]string{"Cache-Control": "public, max-age=31536000, immutable"}}},
			Access: &fsm.Access{Users: map[string]string{"team": "$2a$10$Xl0yhvzLIaJCDdKBS0Lld.ksK7c2Zytg/ZKFdtIYYQUv8rUfvCR4W"}, Networks: []string{"10.0.0.0/8", "2001:db8::/32"}},
			Limits: &fsm.EdgeLimits{Body: 100 << 20, Time: 3_600_000}, Protocol: ptr(fsm.ProtocolHTTP1), DomainCheck: new("/internal/domains")}}, EnvFiles: []string{"shop.env"}}
	if diff := cmp.Diff(want, p); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	for environment, check := range map[string]func(Project) bool{
		"staging": func(p Project) bool {
			return p.Name == "shop-staging" && p.Spec.Env["LOG_LEVEL"] == "debug" && p.Spec.Env["GREETING"] == "hello" && len(p.Spec.Domains) == 1
		},
		"mirror": func(p Project) bool { return p.Git != nil && p.Git.Ref == "main" && p.Git.Credential == "shop-deploy" },
		"stable": func(p Project) bool { return p.Image != nil && p.Image.Pull == fsm.PullMissing },
	} {
		r.Environment = environment
		if p := read(t, string(content), r); !check(p) {
			t.Errorf("%s: %+v", environment, p)
		}
	}
	everyKey(projectKeys, "", func(path string, k key) {
		if !regexp.MustCompile(`(?m)^[ #-]*` + k.name + `:`).Match(content) {
			t.Errorf("the example does not mention %s", path)
		}
	})
}

func everyKey(keys []key, path string, visit func(path string, k key)) {
	for _, k := range keys {
		visit(join(path, k.name), k)
		everyKey(k.keys, join(path, k.name), visit)
	}
}

func TestDocsDescribeEveryKey(t *testing.T) {
	docs := ProjectDocs()
	everyKey(projectKeys, "", func(path string, k key) {
		if k.doc == "" || k.form == "" || (k.set == nil) == (k.keys == nil) && k.name != keyEnvironments {
			t.Errorf("%s: doc %q, form %q", path, k.doc, k.form)
		}
		if !strings.Contains(docs, k.name+": <"+k.form+">") {
			t.Errorf("the docs lack %s", path)
		}
	})
	for line := range strings.Lines(docs) {
		if len(line) > 120 {
			t.Errorf("a line of %d: %s", len(line), line)
		}
	}
}

// A misspelled key is detected at every level, and the error suggests the correct one.
func TestEveryKeyMisspelt(t *testing.T) {
	everyKey(projectKeys, "", func(path string, k key) {
		if len(k.name) < 4 {
			return
		}
		parts := strings.Split(path, ".")
		var b strings.Builder
		for i, p := range parts {
			if i == len(parts)-1 {
				p = p[:2] + "x" + p[2:]
			}
			fmt.Fprintf(&b, "%s%s:\n", strings.Repeat("  ", i), p)
		}
		b.WriteString(strings.Repeat("  ", len(parts)) + "x-own: 1\n")
		_, err := ReadProject([]byte(b.String()), here("", nil))
		want := fmt.Sprintf("kontiki.yaml:%d:", len(parts))
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "unknown key") || !strings.Contains(err.Error(), "did you mean "+k.name+"?") {
			t.Errorf("%s: %v", path, err)
		}
	})
}

func TestForms(t *testing.T) {
	for content, want := range map[string]Project{
		"":                              {},
		"# nothing\n---\n":              {},
		"x-a: {b: [1, 2]}\n":            {},
		"replicas: all":                 {Spec: api.Spec{Replicas: ptr(fsm.ReplicasAll)}},
		"replicas: auto":                {Spec: api.Spec{Replicas: ptr(fsm.ReplicasAuto)}},
		"replicas: \"3\"":               {Spec: api.Spec{Replicas: ptr(fsm.Replicas(3))}},
		"command: /app serve":           {Spec: api.Spec{Command: []string{"/app", "serve"}}},
		"command: [sh, -c, \"a && b\"]": {Spec: api.Spec{Command: []string{"sh", "-c", "a && b"}}},
		"env: [A=1, \"B=x=y\", C=, D]":  {Spec: api.Spec{Env: map[string]string{"A": "1", "B": "x=y", "C": "", "D": "from here"}}},
		"env: {A: 0644, B: yes, C: 1.10, D: \"\"}":      {Spec: api.Spec{Env: map[string]string{"A": "0644", "B": "yes", "C": "1.10", "D": ""}}},
		"env: {A: \"${D}/${NONE:-x}-${EMPTY:-y}$$D\"}":  {Spec: api.Spec{Env: map[string]string{"A": "from here/x-y$$D"}}},
		"env: {A: \"$${D}\", B: $D}":                    {Spec: api.Spec{Env: map[string]string{"A": "${D}", "B": "$D"}}},
		"port: ${PORT}":                                 {Spec: api.Spec{Port: new(9000)}},
		"domains: a.example.org":                        {Spec: api.Spec{Domains: []string{"a.example.org"}}},
		"domains: []":                                   {Spec: api.Spec{Domains: []string{}}},
		"resources: {cpus: 0.25, memory: 1GiB}":         {Spec: api.Spec{Resources: &fsm.Resources{Memory: 1 << 30, MilliCPU: 250}}},
		"image: nginx:1.27":                             {Image: &fsm.Image{Reference: "nginx:1.27"}},
		"image: {reference: a/b, pull: never}":          {Image: &fsm.Image{Reference: "a/b", Pull: fsm.PullNever}},
		"git: https://git.example.org/x":                {Git: &fsm.Git{URL: "https://git.example.org/x"}},
		"git: {url: \"git@h:x\", lfs: true}":            {Git: &fsm.Git{URL: "git@h:x", LFS: true}},
		"build: {args: [A=1]}":                          {Spec: api.Spec{Build: &fsm.Build{Args: map[string]string{"A": "1"}}}},
		"image_volumes: keep":                           {Spec: api.Spec{ImageVolumes: ptr(fsm.ImageVolumesKeep)}},
		"stop_grace: 1m30s":                             {Spec: api.Spec{StopGrace: ptr(fsm.Millis(90_000))}},
		"volumes: [\"d:/d:rw\"]":                        {Spec: api.Spec{Volumes: []fsm.Volume{{Name: "d", Path: "/d"}}}},
		"env_file: [a.env, b.env]\nenv: {GREETING: hi}": {Spec: api.Spec{Env: map[string]string{"FROM": "b.env", "ONLY_A": "1", "ONLY_B": "1", "GREETING": "hi"}}, EnvFiles: []string{"a.env", "b.env"}},
		"environments: {a: {env_file: [\"${N}\", x]}}":  {EnvFiles: []string{"x"}},
		"x-base: &b {A: 1, B: 2}\nenv: {<<: *b, B: 3}":  {Spec: api.Spec{Env: map[string]string{"A": "1", "B": "3"}}},
		"x-port: &p 80\nport: *p":                       {Spec: api.Spec{Port: new(80)}},
		"environments: {a: , b: {port: \"${UNSET}\"}}":  {},
	} {
		got := read(t, content, here("", map[string]string{"D": "from here", "PORT": "9000", "EMPTY": ""}))
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%q (-want +got):\n%s", content, diff)
		}
	}
}

func TestOverlays(t *testing.T) {
	const content = `
project: base
env: [A=1, B=2]
health: {path: /a, retries: 5}
domains: [a.example.org, b.example.org]
image: {reference: base, credential: c}
build: {args: {X: 1, Y: 2}}
environments:
  x-note: {any: thing}
  staging:
    project: other
    env: {B: 3, C: 4}
    health: {retries: 7}
    domains: [c.example.org]
    image: over
    build: {args: [Y=9]}
  same:
`
	got := read(t, content, here("staging", nil))
	want := Project{Name: "other", Image: &fsm.Image{Reference: "over", Credential: "c"}, Spec: api.Spec{Env: map[string]string{"A": "1", "B": "3", "C": "4"},
		Health: &api.HealthSpec{Path: new("/a"), Retries: new(7)}, Domains: []string{"c.example.org"},
		Build: &fsm.Build{Args: map[string]string{"X": "1", "Y": "9"}}}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(read(t, content, here("", nil)), read(t, content, here("same", nil))); diff != "" {
		t.Errorf("an empty overlay changes something:\n%s", diff)
	}
	for _, unknown := range []string{"stagin", "x-note"} {
		if _, err := ReadProject([]byte(content), here(unknown, nil)); err == nil || !strings.Contains(err.Error(), "the file defines: staging, same") {
			t.Errorf("%s: %v", unknown, err)
		}
	}
	if _, err := ReadProject(nil, here("staging", nil)); err == nil || !strings.Contains(err.Error(), "the file defines no environments") {
		t.Errorf("no environments: %v", err)
	}
}

func TestBadValuesNameFileLineAndKey(t *testing.T) {
	for _, tt := range []struct{ content, want, hint string }{
		{"port: x", ":1:port: \"x\" is not a whole number", "digits"},
		{"port: 1.5", ":1:port:", "digits"},
		{"\nport: 70000", ":2:port: invalid port 70000", "65535"},
		{"port: [1]", ":1:port: is a list", "a single value"},
		{"port:", ":1:port: has no value", "remove the key"},
		{"replicas: 0", ":1:replicas:", "1 to 1000, all or auto"},
		{"replicas: many", ":1:replicas:", "1 to 1000, all or auto"},
		{"health: /x", ":1:health: is a single value", "a mapping"},
		{"health:\n  path: http://x", ":2:health.path: invalid health check path \"http://x\"", "slash"},
		{"health:\n  timeout: 0s", ":2:health: health interval, timeout and retries must be above zero", "defaults"},
		{"health:\n  interval: 10", ":2:health.interval: \"10\" is not a duration", "10s"},
		{"health:\n  interval: -1s", ":2:health.interval:", "30s"},
		{"health:\n  type: ping", ":2:health.type: \"ping\" is not one of http, tcp, command, docker", "one of these"},
		{"health:\n  type: command", "health.command: the health check has type \"command\"", "set health.command"},
		{"health:\n  command: a | b", ":2:health.command:", "a list of arguments"},
		{"resources: {memory: lots}", ":1:resources.memory: \"lots\" is not a size", "MiB"},
		{"resources: {memory: 1KiB}", ":1:resources.memory:", "6 MiB"},
		{"resources: {cpus: 0}", ":1:resources.cpus:", "cores"},
		{"resources: {cpus: 1.2345}", ":1:resources.cpus:", "decimals"},
		{"resources: {cpus: -1}", ":1:resources.cpus:", "cores"},
		{"resources: {cpus: 5000}", ":1:resources.cpus:", ""},
		{"volumes: data:/x", ":1:volumes: is a single value", "a list"},
		{"volumes:\n- data:/x\n- /etc:/x", ":3:volumes: \"/etc\" is not a valid volume name", "cannot be mounted"},
		{"volumes:\n- data:/x:rx", ":2:volumes: \"rx\"", "read-only"},
		{"volumes:\n- data", ":2:volumes: \"data\" is not a valid volume mount", "NAME:/container/path"},
		{"volumes:\n- ../x:/x", ":2:volumes:", "cannot be mounted"},
		{"mounts:\n- data:/x", ":2:mounts: \"data:/x\" is not a valid mount", "under volumes"},
		{"mounts:\n- source: /a\n  tagret: /b", ":3:mounts: unknown key tagret", "did you mean target?"},
		{"port: 1\nmounts: [/a:/]", ":2:mounts: invalid mount target", "absolute path"},
		{"port: 1\ndevices: [dri]", ":2:devices: invalid device", "absolute paths"},
		{"port: 1\nsysctls: [net.core.somaxconn=9]", ":2:sysctls:", "network.private"},
		{"volumes: ['d:/x']\nreplicas: 2", "overlap", "one replica"},
		{"domains: [not/a/host]", ":1:domains", ""},
		{"env:\n  1A: x", ":2:env: invalid variable name", "letters"},
		{"env:\n  A:", ":2:env.A: has no value", "set a value"},
		{"env:\n  A: [1]", ":2:env.A: is a list", "single value"},
		{"env: x", ":1:env: is a single value", "a mapping"},
		{"env:\n- A=1\n- A=2", ":3:env: duplicate variable, first set at line 2", "remove one of them"},
		{"env:\n- [A]", ":2:env: an entry is a list", "NAME=VALUE"},
		{"env:\n  B: x\n  A: ${UNSET}", ":3:env.A: UNSET is not set", "${UNSET:-default}"},
		{"env:\n  A: x${", ":2:env.A: invalid variable reference: ${ has no closing }", "$${"},
		{"env:\n  A: ${1}", ":2:env.A: missing or invalid variable name after ${", "$${"},
		{"env:\n- UNSET", ":2:env.UNSET: UNSET is not set", ""},
		{"env_file: c.env", ":1:env_file: no such file c.env", "in the project file's folder"},
		{"image: \"\"", ":1:image.reference: is empty", "set a value"},
		{"image: {pull: never}", ":1:image.reference: is missing", "set the image reference"},
		{"image: {reference: a, pull: often}", ":1:image.pull:", "one of these"},
		{"git: {ref: main}", ":1:git.url: is missing", "URL"},
		{"git: {url: a, submodules: maybe}", ":1:git.submodules: \"maybe\"", "true or false"},
		{"git: a\nimage: b", ":2:image: git and image cannot both be set", "remove one of them"},
		{"project: Shop", ":1:project: \"Shop\" is not a valid project name", "lower-case"},
		{"stop_grace: 2h", ":1:stop_grace:", "1h"},
		{"overlap: 2", ":1:overlap:", "true or false"},
		{"command: \"\"", ":1:command:", ""},
		{"build: {output: ../x}", ":1:build", ""},
		{"build: {dockerfile: /x}", ":1:build", ""},
		{"build: {args: {a b: c}}", ":1:build.args: invalid variable name", "letters"},
		{"env:\n  A: \"x\\udc00y\"", ":2: invalid \\u escape sequence", "the character itself"},
		{"env:\n  \"\\U00110000\": x", ":2: invalid \\u escape", "the character itself"},
		{"port: 1\nport: 2", ":2:port: duplicate key, first set at line 1", "remove one of them"},
		{"health:\n  path: /\n  path: /x", ":3:path: duplicate key", "remove one of them"},
		{"environments: [a]", ":1:environments: is a list", "one key per environment"},
		{"environments:\n  Prod: {port: 1}", ":2:environments.Prod:", "lower-case letters"},
		{"environments:\n  prod: 1", ":2:environments.prod: is a single value", "settings to override"},
		{"environments:\n  prod:\n    prt: 1", ":3:environments.prod.prt: unknown key", "did you mean port?"},
		{"environments:\n  prod:\n    environments: {}", ":3:environments.prod.environments: unknown key", "valid keys are"},
		{"- port", ":1: the top level is not a mapping", "key: value"},
		{"port: \"1", ":1", "kontiki.project.example.yaml"},
		{"port: 1\n---\nport: 2", ":3: the file has several YAML documents", "keep only one YAML document"},
		{"? [a]\n: 1", "key", ""},
		{"port: !!int 1", ":1", "plain"},
	} {
		_, err := ReadProject([]byte(tt.content), here("", nil))
		if e := errs.From(err); err == nil || e.Code != errs.Invalid || !strings.Contains(e.Message, tt.want) || !strings.Contains(e.Hint, tt.hint) || !strings.HasPrefix(e.Message, "kontiki.yaml:") {
			t.Errorf("%q:\n got %v\nwant %s (%s)", tt.content, err, tt.want, tt.hint)
		}
	}
}

func TestNodeDoesNotExposeItsEnvironment(t *testing.T) {
	for _, content := range []string{"env: {A: \"${B}\"}", "env: {A: \"${B:-x}\"}", "env: [B]", "env_file: a.env", "port: ${B}"} {
		_, err := ReadProject([]byte(content), Reading{File: "kontiki.yaml"})
		if errs.CodeOf(err) != errs.Invalid || !strings.Contains(err.Error(), "kontiki deploy") {
			t.Errorf("%q: %v", content, err)
		}
	}
	if p, err := ReadProject([]byte("env: {A: \"$${B}\"}\nenvironments: {x: {env_file: y}}"), Reading{File: "kontiki.yaml"}); err != nil || p.Spec.Env["A"] != "${B}" {
		t.Errorf("%+v, %v", p, err)
	}
}

func TestDocumentsThatGrow(t *testing.T) {
	laughs := "x-a: &a [1,1,1,1,1,1,1,1,1,1]\n"
	for i := 'b'; i < 'k'; i++ {
		laughs += fmt.Sprintf("x-%c: &%c [%s]\n", i, i, strings.TrimSuffix(strings.Repeat(fmt.Sprintf("*%c,", i-1), 10), ","))
	}
	for name, content := range map[string]string{
		"aliases":  laughs,
		"nesting":  "x-a: " + strings.Repeat("[", 1000) + strings.Repeat("]", 1000),
		"itself":   "x-a: &a [*a]\n",
		"length":   "# " + strings.Repeat("x", maxFileSize),
		"many":     "x-a: [" + strings.Repeat("1,", maxNodes) + "1]",
		"mappings": "x-a: &a {b: {c: *a}}\n",
	} {
		if _, err := ReadProject([]byte(content), here("", nil)); errs.CodeOf(err) != errs.Invalid {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The parser needs quadratic time and memory for some deep or long documents, so they are rejected before parsing.
func TestUnsafeInputIsRejectedBeforeParsing(t *testing.T) {
	testtier.Slow(t)
	indented := func(sign string) string {
		var b strings.Builder
		for i := 0; b.Len() < maxFileSize-400; i++ {
			b.WriteString(strings.Repeat(" ", i) + sign + "\n")
		}
		return b.String()
	}
	fill := func(part string) string { return strings.Repeat(part, maxFileSize/len(part)) }
	for name, content := range map[string]string{
		"brackets": fill("["), "brackets on lines": fill("[\n"), "braces": fill("{a: "), "dashes": fill("- "), "questions": fill("? "),
		"keys": fill("a:\n"), "indented keys": indented("a:"), "indented dashes": indented("-"), "indented both": indented("- a:"),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := ReadProject([]byte(content), here("", nil))
		runtime.ReadMemStats(&after)
		if made := (after.TotalAlloc - before.TotalAlloc) >> 20; errs.CodeOf(err) != errs.Invalid || errs.From(err).Hint == "" || made > 64 {
			t.Errorf("%s: %d MiB, %v", name, made, err)
		}
	}
	text := "env:\n"
	for i := range 1000 {
		text += fmt.Sprintf("  KEY_%d: \"[[[[ {{{{ - - - -\" # [[[[\n", i)
	}
	if _, err := ReadProject([]byte(text), here("", nil)); err != nil {
		t.Errorf("brackets in texts: %v", err)
	}
}

// No input crashes the process, and every error is actionable.
func TestAnyBytes(t *testing.T) {
	var all []string
	everyKey(projectKeys, "", func(_ string, k key) { all = append(all, k.name) })
	slices.Sort(all)
	rapid.Check(t, func(t *rapid.T) {
		var b strings.Builder
		for range rapid.IntRange(0, 8).Draw(t, "lines") {
			b.WriteString(strings.Repeat(" ", rapid.IntRange(0, 3).Draw(t, "indent")))
			b.WriteString(rapid.SampledFrom(all).Draw(t, "key"))
			b.WriteString(rapid.SampledFrom([]string{": ", ":\n  ", ": &a ", ": *a ", ": [", ": {", "\n- ", ": |\n", ": ${S}"}).Draw(t, "sign"))
			b.WriteString(rapid.SampledFrom([]string{"x", "1", "", "]", "}", "\n", "\"", "null", "{<<: *a}", "\t", "${S}"}).Draw(t, "value"))
			b.WriteByte('\n')
		}
		_, err := ReadProject([]byte(b.String()), here("", map[string]string{"S": "hunter2"}))
		if err != nil && (errs.CodeOf(err) != errs.Invalid || errs.From(err).Message == "") {
			t.Fatalf("%v of\n%s", err, b.String())
		}
	})
}
