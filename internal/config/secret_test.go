package config

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"kontiki/fsm"
)

// Project file errors are stored in the deployment's failure, which other users can read.
func TestErrorsShowNoValuesOfVariables(t *testing.T) {
	for _, env := range []string{
		"PASSWORD: *canary", "PASSWORD: |canary", "PASSWORD: >canary", "PASSWORD: &canary", "PASSWORD: !canary", "PASSWORD: !!canary",
		"PASSWORD: @canary", "PASSWORD: `canary", "PASSWORD: \"canary", "PASSWORD: 'canary", "PASSWORD: \"\\canary\"",
		"PASSWORD: [canary", "PASSWORD: {canary", "PASSWORD: canary: x", "PASSWORD: {canary: x}", "PASSWORD: x${canary!}", "PASSWORD: x${A:-canary",
		"PASSWORD=x-canary: x", "- canary!\n  - canary!", "- PASSWORD x=canary!\n  - PASSWORD x=canary!", "- *canary", "- |canary", "canary!", "<<: *canary", "<<: canary",
	} {
		for _, content := range []string{"env:\n  " + env, "build:\n args:\n  " + env, "environments:\n a:\n  env:\n   " + strings.ReplaceAll(env, "\n", "\n ")} {
			_, err := ReadProject([]byte(content+"\n"), Reading{File: "kontiki.yaml", Environment: map[bool]string{true: "a"}[strings.Contains(content, "environments")]})
			if err == nil || strings.Contains(err.Error(), "canary") {
				t.Errorf("%q: %v", content, err)
			}
		}
	}
}

func TestSecretsInCommandsBecomeVariables(t *testing.T) {
	values := map[string]string{"DB": "postgres://app:canary@db", "PASSWORD": "canary", "MODE": "fast", "INVALID": "postgres://app:canary#1/2@db", "JDBC": "jdbc:postgresql://db/app?password=canary", "ODD_KEY": "canary $x;",
		"CRON": "https://shop.example/cron?token=canary", "NOTIFY": "https://chat.example/T01/canary7Fk2Qm9Zx4Lp8Wd", "AUTH_FLAGS": "--password canary"}
	for _, c := range []struct {
		content     string
		old, warned bool
	}{
		{content: "release: psql ${DB}"},
		{content: "command: [redis-server, '--requirepass=${PASSWORD}', '${MODE}']\nenv: {A: b}"},
		{content: "command: [run, '${AUTH_FLAGS}', '${TOKEN:-none}']"},
		{content: "release: run ${ODD_KEY}"},
		{content: "release: run ${INVALID}"},
		{content: "release: run ${JDBC}"},
		{content: "release: curl ${CRON} ${NOTIFY}"},
		{content: "entrypoint: run ${PASSWORD}"},
		{content: "health: {type: command, command: 'redis-cli -a ${PASSWORD} ping'}"},
		{content: "jobs: {clean: {triggers: {schedule: ['@daily']}, command: 'psql ${DB}'}}"},
		{content: "volumes: ['data:/data']\nsnapshots: {every: 1h, hook: {volume: data, command: 'pg_dump ${DB}'}}"},
		{content: "build: {args: {NPM: '${PASSWORD}'}}"},
		{content: "build: {args: [PASSWORD]}"},
		{content: "command: run ${AUTH_FLAGS}", warned: true},
		{content: `build: {command: "make '${PASSWORD}'"}`, warned: true},
		{content: "build: {start: 'run ${ODD_KEY}'}", warned: true},
		{content: "health: {path: '/up?token=${PASSWORD}'}", warned: true},
		{content: "labels: {a: '${PASSWORD}'}", warned: true},
		{content: "mounts: [{type: driver, source: a, target: /a, options: {o: 'password=${PASSWORD}'}}]", warned: true},
		{content: "release: psql ${DB}", old: true, warned: true},
	} {
		read := func(canEncrypt bool) (spec string, env map[string]string, warnings []string) {
			p, err := ReadProject([]byte(c.content), Reading{File: "kontiki.yaml", Warn: func(w string) { warnings = append(warnings, w) },
				Lookup: func(name string) (string, bool) { return values[name], values[name] != "" }, CanEncrypt: func() bool { return canEncrypt }})
			if err != nil {
				t.Fatalf("%s: %v", c.content, err)
			}
			env, p.Spec.Env = p.Spec.Env, nil
			text, _ := json.Marshal(p.Spec)
			return string(text), env, warnings
		}
		spec, env, warnings := read(!c.old)
		if strings.Contains(spec, "canary") != c.warned || (len(warnings) == 1) != c.warned || strings.Contains(strings.Join(warnings, ""), "canary") {
			t.Errorf("%s: stored as %s, with the warnings %q", c.content, spec, warnings)
		}
		plain, own, _ := read(false)
		visible, private := fsm.Container{}.SplitEnv(env)
		if fsm.CheckCommandSecrets([]string{spec}, private) != nil || (fsm.CheckCommandSecrets([]string{spec}, nil) == nil) != c.warned {
			t.Errorf("%s: a missing secret is not told from a present one", c.content)
		}
		if got := fsm.ExpandPrivate(spec, private); got != plain || !maps.Equal(visible, own) {
			t.Errorf("%s: runs as %s with %v, want %s with %v", c.content, got, visible, plain, own)
		}
	}
}

func TestARejectedCommandShowsNoSecret(t *testing.T) {
	_, err := ReadProject([]byte("release: a ${PASSWORD} | b"), Reading{File: "kontiki.yaml", Lookup: func(string) (string, bool) { return "canary", true }})
	if err == nil || !strings.Contains(err.Error(), `"a ${PASSWORD} | b" contains shell syntax`) {
		t.Errorf("got %v", err)
	}
}

func TestASecretInABuildCommandBecomesAVariable(t *testing.T) {
	p, err := ReadProject([]byte(`build: {command: 'make TOKEN="${TOKEN}" ${MODE}', start: 'run ${TOKEN}'}`), Reading{File: "kontiki.yaml", Warn: func(w string) { t.Error(w) },
		Lookup: func(name string) (string, bool) {
			return map[string]string{"TOKEN": "canary&1", "MODE": "fast"}[name], true
		}})
	if err != nil {
		t.Fatal(err)
	}
	if b := p.Spec.Build; b.Command != `make TOKEN="${KONTIKI_SECRET_TOKEN:?}" fast` || b.Start != "run ${KONTIKI_SECRET_TOKEN:?}" || !maps.Equal(p.Spec.Env, map[string]string{"KONTIKI_SECRET_TOKEN": "canary&1"}) {
		t.Errorf("the build is %+v, with the variables %v", b, p.Spec.Env)
	}
}
