package compose

import (
	"fmt"
	"testing"

	"kontiki/errs"
)

func TestWritesToAMountedFileAreKept(t *testing.T) {
	app, err := Load(files{"acme.json": "a", "compose.yaml": `services: {s: {image: app, x-kontiki: {discard_writes: [/b]},
  volumes: ["./acme.json:/a", "./acme.json:/b", "./acme.json:/c:ro"]}}`}.tree(), Options{})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(app.Services[0].Spec.WritableFolders()); got != "[/a]" {
		t.Errorf("the writes to %s are kept, want those to /a", got)
	}
}

func TestADatabaseCannotWriteToACopyOfTheSource(t *testing.T) {
	for service, want := range map[string]string{
		`{image: postgres, volumes: ["./db:/var/lib/postgresql/data"]}`:                               "compose.yaml:1: services.s.volumes: data written to /var/lib/postgresql/data would be lost",
		`{image: bitnami/mysql, volumes: ["./db:/bitnami/mysql"]}`:                                    "add the folder to .gitignore",
		`{image: app, volumes: ["./db/app.sqlite3:/app/store"]}`:                                      "the database file db/app.sqlite3",
		`{image: app, volumes: ["./db:/a"], x-kontiki: {discard_writes: [/b]}}`:                       "discard_writes lists /b",
		`{image: app, x-kontiki: {preview_tasks: never}}`:                                             "use isolated, skip or unrestricted",
		`{image: postgres, volumes: ["./db:/docker-entrypoint-initdb.d"]}`:                            "may hold data: true",
		`{image: mysql, volumes: ["./db:/etc/mysql/conf.d"]}`:                                         "may hold data: true",
		`{image: redis, volumes: ["./db:/healthchecks"]}`:                                             "may hold data: true",
		`{image: app, volumes: ["./db:/data"]}`:                                                       "may hold data: true",
		`{image: redis, volumes: ["./db:/data:ro"]}`:                                                  "may hold data: false",
		`{image: redis, volumes: ["./db:/data"], x-kontiki: {discard_writes: [/data/]}}`:              "may hold data: false",
		`{image: redis, volumes: ["./db/README:/data/README"], x-kontiki: {preview_tasks: isolated}}`: "may hold data: false",
	} {
		app, err := Load(files{"compose.yaml": "services: {s: " + service + "}", "db/README": "a", "db/app.sqlite3": "a"}.tree(), Options{})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint("may hold data: ", app.Services[0].Spec.Container.Compose.Mounts[0].MayHoldData)
		}
		contains(t, got, want)
	}
}

func TestFolderWithoutADotGetsAHint(t *testing.T) {
	_, err := Load(files{"compose.yaml": "services: {web: {image: a, volumes: ['shop/data:/data']}}"}.tree(), Options{})
	contains(t, errs.From(err).Hint, "start the path with ./")
}
