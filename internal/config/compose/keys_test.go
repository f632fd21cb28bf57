package compose

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/schema"

	"kontiki/fsm"
)

var rewrite = flag.Bool("rewrite", false, "regenerate docs/reference/compose.md")

func TestTableCoversTheSchema(t *testing.T) {
	inSchema := map[string]bool{}
	for _, p := range schema.AttributePaths() {
		key := string(p)
		inSchema[key] = true
		if rest, ok := strings.CutPrefix(key, "jobs.*."); ok { // a job is loaded as a service; see jobsAsServices
			if key = inService + "." + rest; strings.HasPrefix(rest, "triggers") {
				continue
			}
		}
		covered := rows[key] != nil || strings.HasSuffix(key, ".*") // the user's names
		for parent, r := range rows {
			covered = covered || r.support >= noEffect && strings.HasPrefix(key, parent+".")
		}
		if !covered {
			t.Errorf("the table has no row for %s", key)
		}
	}
	listed := 0
	for _, r := range table {
		listed += len(strings.Fields(r.keys))
		if r.support != supported && r.text == "" || (r.support == refused) != (r.instead != "") {
			t.Errorf("the row for %s has no explanation, or no alternative", r.keys)
		}
	}
	for key := range rows {
		if !inSchema[key] {
			t.Errorf("%s is not in the schema", key)
		}
	}
	equal(t, "keys without duplicates", len(rows), listed)
}

// A key that the table calls supported or adapted must change the result.
func TestAcceptedServiceKeysHaveAnEffect(t *testing.T) {
	values := map[string]string{"image": "other", "command": "[a]", "entrypoint": "[a]", "environment": "[A=1]", "env_file": "a.env", "user": "a", "group_add": "[a]",
		"working_dir": "/a", "init": "true", "read_only": "true", "tty": "true", "stdin_open": "true", "stop_signal": "SIGINT", "stop_grace_period": "1s",
		"ulimits": "{nofile: 1}", "shm_size": "1g", "tmpfs": "/a", "extra_hosts": "['a:192.0.2.1']", "cap_drop": "[ALL]", "profiles": "[a]", "extends": "db",
		"mem_limit": "1g", "mem_reservation": "1g", "cpus": "1", "pids_limit": "1", "sysctls": "{net.core.somaxconn: 1}", "labels": "[a=1]", "label_file": "a.env", "pull_policy": "daily",
		"restart": `"no"`, "scale": "2", "depends_on": "[db]", "healthcheck": "{test: a}", "pre_start": "[{command: a}]", "ports": "['80:80']", "expose": "[80]",
		"networks": "[n]", "dns": "192.0.2.1", "hostname": "a", "container_name": "aa", "links": "['db:a']", "network_mode": "host", "volumes": "[/a]",
		"configs": "[c]", "secrets": "[s]", "privileged": "true", "devices": "[/dev/a]", "cap_add": "[NET_ADMIN]", "security_opt": "['no-new-privileges:true']",
		"pid": "host", "ipc": "host", "build": ".", "deploy": "{mode: global}"}
	result := func(line string) (out string) {
		if !strings.HasPrefix(line, "image") {
			line += ", image: app"
		}
		f := files{"a.env": "A=1", "Dockerfile": "", "compose.yaml": "services: {db: {image: redis, user: db}, web: {" + line + "}}\n" +
			"networks: {n: }\nconfigs: {c: {content: a}}\nsecrets: {s: {file: a.env}}"}
		for _, s := range mustLoad(t, f, Options{}).Services {
			c := s.Spec.Container.Compose
			image := s.Image
			s.Spec.Container.Compose, s.Image = nil, nil
			out += fmt.Sprintf("%+v %+v %+v\n", s, c, image)
		}
		return out
	}
	plain := result("image: app")
	for key, r := range rows {
		if name := strings.TrimPrefix(key, inService+"."); r.parent == inService && r.support < noEffect {
			if values[name] == "" || result(name+": "+values[name]) == plain {
				t.Errorf("%s has no example, or no effect", name)
			}
		}
	}
}

func TestReferenceIsUpToDate(t *testing.T) {
	const file = "../../../docs/reference/compose.md"
	want := reference()
	if *rewrite {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != want {
		t.Errorf("%s is out of date (%v): run go test ./internal/config/compose -run Reference -rewrite", file, err)
	}
}

func reference() string {
	var b strings.Builder
	fmt.Fprintf(&b, `# Compose file reference

<!-- Generated from internal/config/compose/keys.go: go test ./internal/config/compose -run Reference -rewrite -->

This page lists every key of the [Compose specification](https://docs.docker.com/reference/compose-file/). See
[Deploy a Compose application](../COMPOSE.md) for a guide.

- **Supported** keys work as in Docker Compose.
- **Adapted** keys work as described here.
- Keys with **no effect** are accepted, and each use is reported in the plan and by `+"`kontiki config check`"+`.
- **Refused** keys are an error, unless their value is false or empty.

## Limits

| Limit | Value |
|---|---|
| Services | %d |
| All services with their variables, configs and secrets | %d KiB; a service takes about 0.5 KiB, and each of its variables 130 bytes or more |
| Size of a compose file | %d MiB |
| Size of an env file, config or secret | %d KiB |
| Files and YAML documents read | %d |
| Entries of a list or mapping, and mounts in all | %d |
| Generated `+"`SERVICE_*`"+` variables | %d |
| Values after expanding aliases, variables and `+"`extends`"+` | %d, and %d MiB |
| Nesting | %d levels |
| Ports after expanding ranges | %d |
`, fsm.MaxServices, maxDeclaration>>10, maxFileSize>>20, MaxSealedFile>>10, maxFiles, maxEntries, maxGenerated, maxValues, maxText>>20, maxDepth, maxPorts)
	type section struct{ title, prefix string }
	sections := []section{{"Top level", ""}, {"Services", inService}, {"Build", inBuild}, {"Deploy", inDeploy}, {"Hooks in pre_start", inHook},
		{"Networks", "networks.*"}, {"Volumes", "volumes.*"}, {"Configs", "configs.*"}, {"Secrets", "secrets.*"}}
	for i, s := range sections {
		fmt.Fprintf(&b, "\n## %s\n\n| Keys | Support | Notes |\n|---|---|---|\n", s.title)
		for _, r := range table {
			holds := func(s section) bool { return s.prefix == "" || strings.HasPrefix(r.parent+".", s.prefix+".") }
			if !holds(s) || slices.ContainsFunc(sections[i+1:], holds) {
				continue
			}
			var keys []string
			for key := range strings.FieldsSeq(r.keys) {
				keys = append(keys, "`"+strings.ReplaceAll(strings.TrimPrefix(below(r.parent, key), s.prefix+"."), ".[]", "[]")+"`")
			}
			notes := r.text
			if r.support >= noEffect {
				notes = sentence(r.text) + sentence(r.instead)
			}
			fmt.Fprintf(&b, "| %s | %s | %s |\n", strings.Join(keys, ", "), []string{"Supported", "Adapted", "No effect", "Refused"}[r.support], strings.TrimSpace(notes))
		}
	}
	return b.String() + differences
}

const differences = `
## Differences from Docker Compose

A test runs the same files under Docker Compose and Kontiki, and compares what the containers observe. Besides the keys above
that are not marked as supported, these differences remain:

| Topic | Docker Compose | Kontiki |
|---|---|---|
| A service's name, looked up by another service | The addresses of its replicas | One stable address that balances connections, and does not answer ping. tasks.SERVICE lists the replicas. |
| Generated names | The container's ID and PROJECT-SERVICE-N resolve, also in reverse | Only the generated host name resolves. Reverse lookups do not return a service's name. |
| Default host name | The container's ID | SERVICE-HASH, which stays the same across deployments. Jobs and one-off containers always have it. |
| /etc/hosts with a hostname key | Plain text | Has one more line, which ends with a NUL byte. GNU grep requires -a to print from it. |
| /etc/hostname with a hostname key | Writable | Read-only |
| Variables | Those of the image and the file | Also KONTIKI_PUBLIC_URL and KONTIKI_PUBLIC_HOST |
| Interfaces | One for each network | One for all networks. It has IPv4 only, and broadcast and multicast are not forwarded. |
| A connection to a service without a shared network | Times out | Is refused |
| A client's address on a published port | Preserved | An address of the pool. HTTP requests have X-Forwarded-For. |
| An idle connection between services | Stays open | Expires after five days, also if it is half-closed |
| Default capabilities | Include NET_RAW | Do not include it |
| Mounts | None that you did not declare | Also the empty file /dev/.kontiki-guard |
| Labels | Include com.docker.compose.* | Include kontiki.* instead |
| Variables for interpolation | The shell's, then .env | --env, the project's, then .env |
| A redeploy | Stops the old container first | Starts the new one first, unless the service has a volume |
| A service with 0 replicas | Starts with --scale, until the next up | Starts with kontiki scale, and keeps running until the file's count changes |
`

func sentence(text string) string {
	if text == "" {
		return ""
	}
	return strings.ToUpper(text[:1]) + text[1:] + ". "
}
