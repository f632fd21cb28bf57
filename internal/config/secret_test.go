package config

import (
	"strings"
	"testing"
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

func TestASecretInACommandIsAWarning(t *testing.T) {
	values := map[string]string{"DB": "postgres://app:canary@db", "REDIS_PASSWORD": "canary", "MODE": "fast"}
	for content, want := range map[string]int{
		"release: psql ${DB}": 1, "command: [redis-server, --requirepass, '${REDIS_PASSWORD}']": 1, "command: run ${MODE}": 0,
		"release: [sh, -c, 'psql $DB']": 0, "env: {DB: '${DB}'}": 0,
	} {
		var warnings []string
		_, err := ReadProject([]byte(content), Reading{File: "kontiki.yaml", Warn: func(w string) { warnings = append(warnings, w) },
			Lookup: func(name string) (string, bool) { return values[name], true }})
		if err != nil || len(warnings) != want || strings.Contains(strings.Join(warnings, ""), "canary") {
			t.Errorf("%s: %q, %v", content, warnings, err)
		}
	}
}
