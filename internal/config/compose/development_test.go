package compose

import (
	"strings"
	"testing"
)

func TestDevelopmentServerIsReported(t *testing.T) {
	for service, want := range map[string]bool{
		"command: php -S 0.0.0.0:80, volumes: ['.:/app']":                 true,
		"command: sh -c 'npm i && npm run dev', volumes: ['.:/app']":      true,
		"command: npm run start, volumes: ['.:/app']":                     false,
		"entrypoint: nodemon a.js, volumes: ['.:/app']":                   true,
		"entrypoint: python manage.py, command: run, volumes: ['.:/app']": true,
		"command: flask --app a --debug run, volumes: ['.:/app']":         true,
		"command: uvicorn a:app --reload, volumes: ['.:/app']":            true,
		"command: uvicorn a:app, volumes: ['.:/app']":                     false,
		"command: python manage.py runworker, volumes: ['.:/app']":        false,
		"command: php -S 0.0.0.0:80":                                      false,
	} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {image: a, " + service + "}}"}, Options{})
		equal(t, service, strings.Contains(strings.Join(app.Warnings, "\n"), "runs a development server"), want)
	}
}

func TestDevelopmentStageIsReported(t *testing.T) {
	for target, want := range map[string]bool{"dev": true, "final": false} {
		app := mustLoad(t, files{"compose.yaml": "services: {web: {build: {context: ., target: " + target + "}}}", "Dockerfile": "FROM a AS dev\nFROM a AS final"}, Options{})
		equal(t, target, strings.Contains(strings.Join(app.Warnings, "\n"), "is meant for development"), want)
	}
}

func TestDisabledApplicationNamesItsProfiles(t *testing.T) {
	_, err := Load(files{"compose.yaml": "services: {a: {image: a, profiles: [web]}, b: {image: b, profiles: [jobs, web]}}"}.tree(), Options{})
	if err == nil {
		t.Fatal("an application without enabled services was accepted")
	}
	contains(t, err.Error(), "the profiles are: jobs, web")
}
