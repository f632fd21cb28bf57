package secret

import (
	"slices"
	"testing"

	"kontiki/fsm"
)

func TestOnlySecretsAreHidden(t *testing.T) {
	env := map[string]string{"APP_ENV": "production", "PORT": "8080", "DEBUG": "false", "HOST": "localhost", "LEVEL": "info", "FORMAT": "json",
		"DB_PASSWORD": "hunter", "DATABASE_URL": "postgres://u:p@db/x", "API_KEY": "abc", "SESSION": "f3a9c1d2e8", "STRIPE": "sk_live_4eC39HqLy", "NOTE": "correct horse", "DB_ROOT": "hunter"}
	want := []string{"abc", "correct horse", "f3a9c1d2e8", "hunter", "hunter", "postgres://u:p@db/x", "sk_live_4eC39HqLy"}
	if got := SensitiveValues("shop", env); !slices.Equal(got, want) {
		t.Errorf("hidden are %q, want %q", got, want)
	}
}

func TestTheProjectsNameAndSettingsAreNotMasked(t *testing.T) {
	env := map[string]string{"TITLE": "Shop", "DB_PASSWORD": "shop", "DB_HOST": "postgres", "POSTGRES_USER": "app_user", "PGDATA": "/var/lib/postgresql/data",
		"TZ": "Europe/Berlin", "LANG": "en_US.UTF-8", "LISTEN_ADDR": "0.0.0.0:8080", "AWS_REGION": "eu-west-1",
		"SERVICE_USER": "x7f3k9q2m1z8w4v6", "AUTH_USER": "alice", "REDIS_HOST": "user:hunter@redis", "URL": "shop:hunter"}
	want := []string{"alice", "shop:hunter", "user:hunter@redis", "x7f3k9q2m1z8w4v6"}
	if got := SensitiveValues("shop", env); !slices.Equal(got, want) {
		t.Errorf("masked values are %q, want %q", got, want)
	}
	if !Sensitive("DB_HOST", "postgres") {
		t.Error("a setting may be stored unencrypted")
	}
}

func TestThePasswordInAURLIsMasked(t *testing.T) {
	env := map[string]string{"DATABASE_URL": "postgres://app:x7f3k9q2%2Fm1z8@db/app", "CACHE_URL": "redis://default:redis@cache"}
	want := []string{env["DATABASE_URL"], env["CACHE_URL"], "x7f3k9q2%2Fm1z8", "x7f3k9q2/m1z8"}
	if got := SensitiveValues("shop", env); !slices.Equal(got, want) {
		t.Errorf("masked values are %q, want %q", got, want)
	}
}

func TestTheSecretsInAnEnvFileAreMasked(t *testing.T) {
	file := "TITLE=storefront-one\nexport DB_PASSWORD='correct horse'\r\nAPI_TOKEN=battery-staple # a comment\nKEY_SIZE=2048\n"
	if got, want := SensitiveValues("shop", map[string]string{fsm.SentFileVariable("env"): file}), []string{file, "battery-staple", "correct horse"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestThePasswordInAConnectionStringIsMasked(t *testing.T) {
	for value, password := range map[string]string{
		"postgres://app:Summer24@db/app":                                 "Summer24",
		"postgres://app:correct-horse-battery-staple@db/app":             "correct-horse-battery-staple",
		"jdbc:postgresql://db/app?password=x7f3k9&ssl=true":              "x7f3k9",
		"https://shop.example/cron?task=mail&access_token=x7f3k9":        "x7f3k9",
		"app:x7f@3k9@tcp(db)/app":                                        "x7f@3k9",
		"-Xmx1g -Ddb.url=postgres://app:x7f3k9@db/app":                   "x7f3k9",
		"postgres://app:P@ss,w0rd@db/app":                                "P@ss,w0rd",
		"https://x7f3k9x7f3k9x7f3k9x7f3k9:x-oauth-basic@git.example/app": "x7f3k9x7f3k9x7f3k9x7f3k9",
		"jdbc:mysql://app:x7f3k9@db/app":                                 "x7f3k9",
		"amqp://app:first-1@a,amqp://app:second-2@b":                     "second-2",
		"redis://:x7f/3k9#@cache:6379":                                   "x7f/3k9#",
		"postgres://app:x7f@3k9@db/app":                                  "x7f@3k9",
		"postgres://app:x7f%203k9@db/app":                                "x7f 3k9",
		"https://x7f3k9x7f3k9x7f3k9x7f3k9@git.example/app":               "x7f3k9x7f3k9x7f3k9x7f3k9",
		"host=db password='x7f 3k9' dbname=app":                          "x7f 3k9",
		"Server=db;User Id=app;Password=x7f3k9;Encrypt=enabled":          "x7f3k9",
	} {
		if got := SensitiveValues("shop", map[string]string{"DATABASE": value}); !slices.Contains(got, password) {
			t.Errorf("%s: masked values are %q", value, got)
		}
	}
}

func TestAURLWithoutAPasswordIsMaskedOnlyAsAWhole(t *testing.T) {
	for _, value := range []string{"https://social.example:8443/@shop-news", "postgres://shop_app@db/app", "https://cdn.example/npm/shop@1.2.3",
		`{"url":"https://example.org","email":"admin@example.org"}`, `{"url":"https://example.org:8443","email":"admin@example.org"}`} {
		if got := SensitiveValues("shop", map[string]string{"LINK": value}); !slices.Equal(got, []string{value}) {
			t.Errorf("%s: masked values are %q", value, got)
		}
	}
}

func TestAURLInAnEnvFileIsMasked(t *testing.T) {
	const link = "postgres://app:x7f3k9@db/app"
	got := SensitiveValues("shop", map[string]string{fsm.SentFileVariable("env"): "DATABASE_URL=" + link + "\n"})
	if !slices.Contains(got, link) || !slices.Contains(got, "x7f3k9") {
		t.Errorf("masked values are %q", got)
	}
}

func TestTokensInURLsAreRecognized(t *testing.T) {
	for url, want := range map[string]bool{
		"https://chat.example/services/T01/B02/7Fk2Qm9Zx4Lp8Wd1Rt5Yv3Hs": true,
		"https://ping.example/0f8b3c1e-52d4-4a6b-9c7d-1e2f3a4b5c6d":      true,
		"https://shop.example/cron?api_key=x7":                           true,
		"https://storage.example/acme-production-assets":                 false,
		"https://averyveryverylonghostname.example/list?sort_key=name":   false,
	} {
		if HasCredentials(url) != want {
			t.Errorf("%s has credentials: %t", url, !want)
		}
	}
}
