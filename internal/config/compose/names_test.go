package compose

import (
	"fmt"
	"testing"
)

func TestALinkAliasReachesOnlyItsService(t *testing.T) {
	const databases = "\n  db: {image: app}\n  db2: {image: app}\n"
	having := func(aliases ...string) Options {
		return Options{Existing: func(string) Existing { return Existing{Aliases: aliases} }}
	}
	for alias, services := range map[string]string{
		"database": `web: {image: app, links: ["db:database"]}` + "\n  " + `staging: {image: app, links: ["db2:database"]}`,
		"db":       `web: {image: app, links: ["db2:db"]}`,
	} {
		f, want := files{"compose.yaml": "services:\n  " + services + databases}, "the alias "+alias+" resolves to both"
		_, err := Load(f.tree(), having())
		contains(t, fmt.Sprint(err), want)
		contains(t, fmt.Sprint(mustLoad(t, f, having(alias)).Warnings), want)
	}
	for _, text := range []string{
		`services:
  web: {image: app, links: ["db:database"]}
  worker: {image: app, links: ["db:database", "db2:db2"]}` + databases,
		`services:
  proxy: {image: app, links: ["db:backend", "db2:backend"]}` + databases,
		`networks: {a: {}, b: {}}
services:
  web: {image: app, links: ["db:database"], networks: [a]}
  staging: {image: app, links: ["db2:database"], networks: [b]}
  db: {image: app, networks: [a]}
  db2: {image: app, networks: [b]}`,
	} {
		mustLoad(t, files{"compose.yaml": text}, having())
	}
}

func TestAJobInAnotherFileDoesNotReplaceAService(t *testing.T) {
	const job, service = "jobs: {sync: {image: app, triggers: {manual: true}}}\n", "services: {sync: {image: app}, web: {image: app}}\n"
	for _, f := range []files{
		{"compose.yaml": service, "compose.override.yaml": job},
		{"compose.yaml": "include: [jobs.yaml]\n" + service, "jobs.yaml": job},
	} {
		_, err := Load(f.tree(), Options{Existing: func(string) Existing { return Existing{Service: true} }})
		contains(t, fmt.Sprint(err), "the job has the same name as a service")
		// Version 0.3.0 runs these files, as a job.
		for _, o := range []Options{{}, {Existing: func(string) Existing { return Existing{} }}} {
			app := mustLoad(t, f, o)
			contains(t, fmt.Sprint(app.Warnings), "sync is both a job and a service")
			if len(app.get(t, "sync").Spec.Jobs) != 1 {
				t.Error("sync is not a job")
			}
		}
	}
	mustLoad(t, files{"compose.yaml": "services: {web: {image: app}}\n" + job, "compose.override.yaml": "jobs: {sync: {image: other}}"}, Options{})
}

func TestATemplateGetsTheActualNameOfAService(t *testing.T) {
	for _, name := range []string{"shop_db", "shop-db"} {
		app := mustLoad(t, files{"compose.yaml": `services:
  web: {image: app, environment: ["KEY=${SERVICE_PASSWORD_WEB}", "DB_HOST=${SERVICE_NAME_SHOP_DB}"]}
  ` + name + ": {image: app}"}, Options{})
		if got := app.get(t, "web").Env["DB_HOST"]; got != name {
			t.Errorf("the host of %s is %q", name, got)
		}
	}
}
