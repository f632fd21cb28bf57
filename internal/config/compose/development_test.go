package compose

import (
	"strings"
	"testing"
)

func TestDevelopmentServerIsReported(t *testing.T) {
	for service, want := range map[string]bool{
		"command: php -S 0.0.0.0:80, volumes: ['.:/app']":            true,
		"command: sh -c 'npm i && npm run dev', volumes: ['.:/app']": true,
		"command: npm run start, volumes: ['.:/app']":                false,
		"command: php -S 0.0.0.0:80":                                 false,
	} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {image: a, " + service + "}}"}, Options{})
		equal(t, service, strings.Contains(strings.Join(app.Warnings, "\n"), "runs a development server"), want)
	}
}
