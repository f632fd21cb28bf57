package compose

import (
	"fmt"
	"testing"

	"kontiki/errs"
	"kontiki/fsm"
)

func wantInvalid(t *testing.T, text string, parts ...string) {
	t.Helper()
	_, err := Load(files{"compose.yaml": text}.tree(), Options{})
	if errs.CodeOf(err) != errs.Invalid {
		t.Fatalf("got %v for:\n%s", err, text)
	}
	contains(t, err.Error()+errs.From(err).Hint, parts...)
}

func TestMissingFilesDoNotBecomeVolumes(t *testing.T) {
	mount := func(entry string) string { return "services: {web: {image: nginx, volumes: [" + entry + "]}}" }
	for _, entry := range []string{"./.htpasswd:/auth", "./rules:/www/.htaccess:ro", "./.env.prod:/app/settings", "./.my.cnf:/root/.my.cnf",
		"{type: bind, source: ./keys, target: /keys, is_directory: false, bind: {create_host_path: true}}"} {
		wantInvalid(t, mount(entry), "does not exist")
	}
	for _, entry := range []string{"./.config:/root/.config", "./.ssh:/root/.ssh", "./.env/:/venv"} {
		web := mustLoad(t, files{"compose.yaml": mount(entry)}, Options{}).get(t, "web")
		equal(t, entry, len(web.Spec.Container.Volumes), 1)
	}
}

func TestRepeatedMergeKeySuggestsAList(t *testing.T) {
	wantInvalid(t, "x-a: &a {init: true}\nx-b: &b {image: nginx}\nservices:\n  web:\n    <<: *a\n    <<: *b", "compose.yaml:6", "<<: [*first, *second]")
}

func TestVariableNamesNeedNotBeShellNames(t *testing.T) {
	app := mustLoad(t, files{"a.env": "HOSTS[0]=a\n", "compose.yaml": `
services:
  web:
    image: nginx
    env_file: a.env
    environment: [spring.jpa.hibernate.ddl-auto=none, "Logging:Level=Debug", 2FA=on, größe=1]
    pre_start: [{command: [check], environment: {dry-run: "1"}}]`}, Options{})
	equal(t, "names", app.get(t, "web").VariableNames(), []string{"2FA", "HOSTS[0]", "Logging:Level", "größe", "spring.jpa.hibernate.ddl-auto"})
	wantInvalid(t, "services: {web: {image: nginx, environment: {a b: c}}}", `invalid variable name "a b"`)
}

func TestRawEnvFileMayStartWithAByteOrderMark(t *testing.T) {
	app := mustLoad(t, files{"a.env": "\ufeffA=$b\r\n", "compose.yaml": "services: {web: {image: nginx, env_file: [{path: a.env, format: raw}]}}"}, Options{})
	equal(t, "variables", app.get(t, "web").Env, map[string]string{"A": "$b"})
}

func TestPostgresMode(t *testing.T) {
	const file = "services: {db: {image: postgres, volumes: ['data:/var/lib/postgresql/data'], x-kontiki: {postgres: %s}}}\nvolumes: {data: {}}"
	app := mustLoad(t, files{"compose.yaml": fmt.Sprintf(file, "replicated")}, Options{})
	equal(t, "mode", app.Services[0].Spec.Container.Postgres, fsm.PostgresReplicated)
	wantInvalid(t, fmt.Sprintf(file, "mirrored"), "archived", "replicated")
}

// Released versions accept these files. Version 4.0.0 of the YAML library, which compose-go 2.17 requires, rejects them.
func TestYAMLThatReleasedVersionsAccept(t *testing.T) {
	for _, line := range []string{`command: "echo \'a\'"`, `expose: ["80"]# web`, `command: "a"# b`} {
		mustLoad(t, files{"compose.yaml": "services:\n  web:\n    image: nginx\n    " + line + "\n"}, Options{})
	}
}
