//go:build faults

package manual

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

// windowsMachine runs the Windows binary under Wine, in the root file system that scripts/setup wine creates.
type windowsMachine struct {
	*harness.CLIUser
	drive string // the directory of drive C:
}

// enterWine mounts a directory as /tmp of Wine's root file system, and runs a command there. Debian's Wine crashes if TMPDIR is set.
const enterWine = `root=$1 tmp=$2; shift 2; unset TMPDIR; hostname localhost && mount --rbind /dev "$root/dev" && mount --rbind /proc "$root/proc" &&
mount --bind "$tmp" "$root/tmp" && exec chroot "$root" "$@"`

func startWindows(t *testing.T) *windowsMachine {
	t.Helper()
	root := os.Getenv("KONTIKI_WINE")
	if root == "" {
		t.Fatal(`Wine is missing: run eval "$(scripts/setup wine)"`)
	}
	dir := harness.RunDir(t)
	build := exec.Command("go", "build", "-o", filepath.Join(dir, "kontiki.exe"), "kontiki/cmd/kontiki")
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS=windows", "GOARCH=amd64")
	if existing := os.Getenv("KONTIKI_WINDOWS_BINARY"); existing != "" {
		build = exec.Command("cp", existing, filepath.Join(dir, "kontiki.exe"))
	}
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("failed to build kontiki.exe: %v\n%s", err, out)
	}
	enter := []string{"unshare", "--mount", "--uts", "sh", "-c", enterWine, "sh", root, dir}
	// The disabled libraries would offer to download .NET and a browser engine.
	env := []string{"HOME=/tmp", "WINEPREFIX=/tmp/prefix", "WINEDEBUG=-all", "LANG=C.UTF-8", "WINEDLLOVERRIDES=mscoree,mshtml,winemenubuilder.exe=",
		"WINESERVER=/usr/lib/wine/wineserver64"}
	if err := os.Mkdir(filepath.Join(dir, "prefix"), 0o700); err != nil {
		t.Fatal(err)
	}
	// Wine's background processes inherit the output of the command that starts them, so that is a file.
	log, err := os.Create(filepath.Join(dir, "wine.log"))
	if err != nil {
		t.Fatal(err)
	}
	run := func(program string, args ...string) error {
		c := (&harness.Node{Enter: enter, Binary: "/usr/lib/wine/" + program, Env: env}).Command(t, args...)
		c.Stdout, c.Stderr = log, log
		return c.Run()
	}
	t.Cleanup(func() { _, _, _ = run("wineserver64", "--kill"), run("wineserver64", "--wait"), log.Close() }) // only this prefix's processes
	if err := errors.Join(run("wineserver64", "--persistent"), run("wine64", "wineboot", "--init")); err != nil {
		text, _ := os.ReadFile(log.Name())
		t.Fatalf("failed to start Wine: %v\n%s", err, text)
	}
	return &windowsMachine{&harness.CLIUser{Enter: slices.Concat(enter, []string{"/usr/lib/wine/wine64"}), Binary: "/tmp/kontiki.exe", Env: env}, filepath.Join(dir, "prefix", "drive_c")}
}

// write creates files without executable bits on drive C:.
func (w *windowsMachine) write(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		file := filepath.Join(w.drive, dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
}

// approveLogin does what a new administrator does in the browser.
func approveLogin(t *testing.T, c *harness.Cluster, address string) {
	t.Helper()
	invited, err := c.Client(t).AddUser(t.Context(), api.UserAdd{Name: "ann", Grants: []fsm.Grant{{Role: fsm.Admin}}})
	if err != nil {
		t.Fatal(err)
	}
	_, fragment, _ := strings.Cut(invited.Link, "#")
	_, query, _ := strings.Cut(address, "?")
	password := rand.Text()
	jar, _ := cookiejar.New(nil) // never fails without options
	browser := &http.Client{Jar: jar}
	for _, form := range [][2]string{{"/invite", fragment + "&" + url.Values{"password": {password}, "again": {password}}.Encode()}, {"/login", query}} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, c.URL(c.Nodes[0])+form[0], strings.NewReader(form[1]))
		if err != nil {
			t.Fatal(err)
		}
		req.Header = http.Header{"Accept": {"text/html"}, "Content-Type": {"application/x-www-form-urlencoded"}}
		res, err := browser.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(res.Body)
		if err = errors.Join(err, res.Body.Close()); err != nil || res.StatusCode != http.StatusOK {
			t.Fatalf("POST %s: status %d, %v:\n%s", form[0], res.StatusCode, err, body)
		}
	}
}

func TestWindowsCLI(t *testing.T) {
	w := startWindows(t)
	c := harness.StartCluster(t, 1, harness.Options{Engines: make([]string, 1), AutoEngine: true})
	n := c.Nodes[0]
	check := func(t *testing.T, code int, stderr, line string) string {
		t.Helper()
		return w.Launch(t, nil, line).Exits(t, code, stderr)
	}
	prints := func(t *testing.T, line, want string) {
		t.Helper()
		if got := check(t, 0, "", line); !strings.Contains(got, want) {
			t.Errorf("kontiki %s printed %q, want %q", line, got, want)
		}
	}

	login := w.Launch(t, nil, "login --json --context staging --server https://"+n.APIAddr+" --ca "+c.Fingerprint)
	var started struct{ URL string }
	if err := json.Unmarshal([]byte(login.Prints(t, "\n").Out.String()), &started); err != nil {
		t.Fatal(err)
	}
	approveLogin(t, c, started.URL)
	login.Exits(t, 0, "")
	check(t, 0, "", "context use staging")
	prints(t, "context", `\AppData\Roaming\kontiki\contexts\staging.yaml`)

	t.Run("node commands", func(t *testing.T) {
		for _, line := range []string{"server --dev", "init --data x", "node cleanup", "token create x --data x", "upgrade --check"} {
			check(t, 2, "nodes run on Linux", line)
		}
		prints(t, "upgrade", "level")
	})
	t.Run("site", func(t *testing.T) {
		w.write(t, "site", map[string]string{"index.html": "home", "docs/index.html": "docs", ".env": "A=1", "drafts/index.html": "draft", ".kontikiignore": "\ufeffdrafts/\r\n"})
		check(t, 0, "Deployed", `deploy C:\site\ --project site`)
		for path, want := range map[string]int{"/": 200, "/docs/": 200, "/.env": 404, "/drafts/": 404} {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.IngressAddr+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Host = harness.Host("site")
			res, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			if _ = res.Body.Close(); res.StatusCode != want {
				t.Errorf("%s: status %d, want %d", path, res.StatusCode, want)
			}
		}
	})
	t.Run("compose", func(t *testing.T) {
		w.write(t, "stack", map[string]string{"web/Dockerfile": "FROM scratch\r\n", "conf/web.env": "A=1\r\n", "conf/web.conf": "", "deploy/compose.yaml": strings.ReplaceAll(
			"services:\n  web:\n    build: ../web\n    env_file: ../conf/web.env\n    ports: ['8080']\n    volumes: ['../conf/web.conf:/etc/web.conf:ro']\n", "\n", "\r\n")})
		check(t, 0, "", `deploy C:\stack -f .\deploy\compose.yaml --project stack --dry-run`)
	})

	program, err := os.ReadFile(dockertest.App(t))
	if err != nil {
		t.Fatal(err)
	}
	w.write(t, "shop", map[string]string{"app": string(program), "bin/start": "#!/app serve\r\n", "tmp/cache/large": "", "tmp/cache/keep": "kept",
		".dockerignore": "tmp\r\n!tmp/cache/keep\r\n", "Dockerfile": "FROM scratch\r\nCOPY . /\r\nEXPOSE 8080\r\nENTRYPOINT [\"/bin/start\"]\r\n"})
	check(t, 0, "Deployed", `deploy C:/shop --project shop`)
	t.Run("logs", func(t *testing.T) { w.Launch(t, nil, "logs shop --follow").Prints(t, "serving on 8080") })
	t.Run("exec", func(t *testing.T) {
		prints(t, "exec shop -- /app cat /tmp/cache/keep", "kept")
		check(t, 1, "no such file", "exec shop -- /app cat /tmp/cache/large")
		const data = "a\r\nb\n\x1a\x00c"
		if got := w.Launch(t, strings.NewReader(data), "exec shop -i -- /app pipe").Exits(t, 0, ""); got != data {
			t.Errorf("piping returned %q", got)
		}
	})
	t.Run("cp", func(t *testing.T) {
		w.write(t, "tools", map[string]string{"sub/hello": "#!/app say\n"})
		check(t, 0, "", `cp C:\tools shop:/`)
		prints(t, "exec shop -- /tools/sub/hello", "/tools/sub/hello")
		check(t, 0, "", `cp shop:/tools C:\copy`)
		if text, err := os.ReadFile(filepath.Join(w.drive, "copy", "sub", "hello")); string(text) != "#!/app say\n" {
			t.Errorf("downloaded %q: %v", text, err)
		}
		for _, file := range []string{"/case/README", "/case/readme", "/colon/a:b"} {
			check(t, 0, "", "exec shop -- /app write "+file+" text")
		}
		check(t, 1, "ignores case", `cp shop:/case C:\`)
		check(t, 1, "Windows does not allow", `cp shop:/colon C:\`)
	})
	t.Run("backup", func(t *testing.T) {
		w.write(t, "", map[string]string{"passphrase.txt": rand.Text() + "\r\n", "cluster.age": "an earlier backup"})
		check(t, 0, "", `backup C:\cluster.age --passphrase-file C:\passphrase.txt`)
		prints(t, `backup verify C:\cluster.age --passphrase-file C:\passphrase.txt`, "complete")
	})
	t.Run("terminal", func(t *testing.T) {
		x := w.InTerminal(t, "exec shop -it -- /app size")
		x.Prints(t, "size=31x101")
		x.Press(t, "\x1a", "^Z") // the container's terminal echoes the key; Wine passes on neither Ctrl-C nor a resize

		x = w.InTerminal(t, "exec shop -it -- /app cat /tmp/cache/keep /dev/stdin")
		x.Prints(t, "kept")
		x.Press(t, "grüße", "grüße")
	})
	t.Run("browser", func(t *testing.T) {
		registry := &harness.CLIUser{Enter: w.Enter, Binary: "reg", Env: w.Env}
		registry.Launch(t, nil, `delete HKCR\https\shell\open /f`).Exits(t, 0, "")
		registry.Run(t, "add", `HKCR\https\shell\open\command`, "/ve", "/d", `cmd /c echo "%1" >C:\url.txt`, "/f")
		w.InTerminal(t, "login --context browser --server https://"+n.APIAddr+" --ca "+c.Fingerprint)
		harness.Await(t, "the browser receives the whole URL", 10*time.Second, func() error {
			if text, err := os.ReadFile(filepath.Join(w.drive, "url.txt")); !strings.Contains(string(text), "&name=login-") {
				return fmt.Errorf("got %q: %v", text, err)
			}
			return nil
		})
	})
	check(t, 0, "logged out", "logout")
}
