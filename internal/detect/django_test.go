package detect

import (
	"strings"
	"testing"
)

func TestDjangoSettingsInAPackageAreChecked(t *testing.T) {
	const debug = "sets DEBUG = True"
	settings := func(init, more string) string {
		return djangoFiles + files("shop/settings/__init__.py", init, "shop/settings/base.py", "DEBUG = True\nALLOWED_HOSTS = []\n"+more)
	}
	const base, local = "from .base import *  # noqa\n", "try:\n    from .local import *\nexcept ImportError:\n    pass"
	checkCases(t, map[string]productionCase{
		"one module":          {settings(base, ""), []string{"shop/settings/base.py " + debug, "has none of this project's domains"}},
		"absent local file":   {settings(base, local), []string{debug}},
		"local file":          {settings(base, local) + files("shop/settings/local.py", "DEBUG = False"), []string{"!" + debug}},
		"local in a package":  {settings(base+local, ""), []string{debug}},
		"chosen at run time":  {settings(base+"if LIVE:\n    from .live import *", ""), []string{"!" + debug}},
		"chosen by a command": {settings(base, "") + files("Procfile", "web: DJANGO_SETTINGS_MODULE=shop.settings.live gunicorn shop.wsgi"), []string{"!" + debug}},
		"production module":   {settings("from .live import *", "") + files("shop/settings/live.py", base+"DEBUG = False"), []string{"!" + debug, "ALLOWED_HOSTS in shop/settings/live.py"}},
	})
}

func TestComputedMediaRootGetsAWarning(t *testing.T) {
	const unknown = "cannot determine the directory in MEDIA_ROOT"
	computed, photos := djangoWith(`":memory:"`, `MEDIA_ROOT = below("media")`), files("photos/models.py", "image = models.ImageField()")
	checkCases(t, map[string]productionCase{
		"uploads":    {computed + photos, []string{unknown, "!VOLUME"}},
		"no uploads": {computed, []string{"!" + unknown}},
		"volume":     {computed + photos + files("kontiki.yaml", `volumes: ["data:/data"]`), []string{"!" + unknown}},
	})
}

func TestDebugSwitchInParentheses(t *testing.T) {
	checkCases(t, map[string]productionCase{
		"on by default":  {djangoFiles + files("shop/settings.py", `DEBUG = (os.getenv("VERBOSE") != "no")  # (see above)`), []string{"VERBOSE is required; set it to no"}},
		"off by default": {djangoFiles + files("shop/settings.py", `DEBUG = (os.getenv("VERBOSE") == "yes")`), []string{"!VERBOSE is required"}},
	})
}

func TestInheritedListOfHostsSpansLines(t *testing.T) {
	hosts := func(list string) string {
		return djangoFiles + files("shop/settings.py", "from .base import *", "shop/base.py", "ALLOWED_HOSTS = [\n"+list+"]\nAPPS = [\n]")
	}
	checkCases(t, map[string]productionCase{
		"local": {hosts("    '[::1]',\n    'localhost',\n"), []string{"has none of this project's domains"}},
		"fixed": {hosts("    '.shop.example',\n"), []string{"is a fixed list"}},
		"any":   {hosts("    '*',\n"), []string{"!ALLOWED_HOSTS in"}},
	})
}

func TestSettingsThatDependOnAnUnsetVariable(t *testing.T) {
	settings := func(text string) string { return djangoFiles + files("shop/settings.py", text) }
	checkCases(t, map[string]productionCase{
		"DEBUG unless set": {settings(`DEBUG = os.getenv("LIVE") is None`), []string{"LIVE is required; set it to 1"}},
		"DEBUG if set":     {settings(`DEBUG = os.getenv("LOCAL") is not None`), []string{"!LOCAL is required"}},
		"choice of hosts":  {settings(`ALLOWED_HOSTS = ["shop.example"] if os.getenv("LIVE") else []`), []string{"check that ALLOWED_HOSTS", "!LIVE is required"}},
		"wrapped default":  {settings("SECRET_KEY = os.getenv(\n    'SECRET_KEY',\n    default='abc',\n)"), []string{"anyone with the source can read: SECRET_KEY"}},
	})
}

func TestDjangoPackageInSrc(t *testing.T) {
	project := strings.ReplaceAll(djangoWith(`BASE_DIR / "db.sqlite3"`, "DEBUG = True\nSTATIC_ROOT = BASE_DIR / 'static'"), "-- shop/", "-- src/shop/") + files("src/shop/__init__.py", "")
	const debug = "src/shop/settings.py sets DEBUG"
	checkCases(t, map[string]productionCase{
		"detected":    {project, []string{"$PORT shop.wsgi:application (", "PYTHONPATH=/app/src", "collectstatic", debug, "/app/src/db.sqlite3"}},
		"own command": {project + files("Procfile", "web: gunicorn shop.wsgi"), []string{"!collectstatic", debug, "/app/src/db.sqlite3"}},
		"Node.js":     {project + nodeFiles("next", "start", "next start"), []string{"start command: next start", "!gunicorn"}},
		"site":        {project + nodeFiles("vite", "build", "vite build") + files("index.html", ""), []string{"static site in dist", "!gunicorn"}},
	})
	checkImages(t, map[string]imageCase{"Dockerfile": {"FROM python\nCOPY . .\nEXPOSE 80\nVOLUME /data\nCMD gunicorn shop.wsgi", project, debug}})
}
