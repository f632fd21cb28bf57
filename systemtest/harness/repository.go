package harness

import (
	"encoding/pem"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kontiki/internal/forge/forgetest"
)

// Repository is a local git repository.
type Repository struct {
	T   *testing.T
	Dir string
}

func NewRepository(t *testing.T) *Repository {
	t.Helper()
	r := &Repository{T: t, Dir: filepath.Join(RunDir(t), "repository")}
	r.Git("init", "-q", "-b", "main", r.Dir)
	return r
}

func (r *Repository) Git(args ...string) string {
	r.T.Helper()
	cmd := exec.Command("git", args...)
	if _, err := os.Stat(r.Dir); err == nil {
		cmd.Dir = r.Dir
	}
	cmd.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "GIT_AUTHOR_NAME=t", "GIT_AUTHOR_EMAIL=t@example.org",
		"GIT_COMMITTER_NAME=t", "GIT_COMMITTER_EMAIL=t@example.org")
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.T.Fatalf("git %v: %v: %s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// Commit writes and commits the files, and returns the commit's SHA.
func (r *Repository) Commit(files map[string]string) string {
	r.T.Helper()
	for name, text := range files {
		path := filepath.Join(r.Dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			r.T.Fatal(err)
		}
		mode := os.FileMode(0o644)
		if strings.HasPrefix(text, "\x7fELF") {
			mode = 0o755
		}
		if err := os.WriteFile(path, []byte(text), mode); err != nil {
			r.T.Fatal(err)
		}
	}
	r.Git("add", "-A")
	r.Git("commit", "-q", "-m", "as it is now")
	return r.Git("rev-parse", "HEAD")
}

// Forge serves the repository and a commit status API over HTTPS. It returns the server's address and the environment that
// makes nodes trust it.
func (r *Repository) Forge(statuses *forgetest.API) (address string, env []string) {
	mux := http.NewServeMux()
	mux.Handle("/api/", statuses)
	mux.Handle("/", &cgi.Handler{Path: filepath.Join(r.Git("--exec-path"), "git-http-backend"), Root: "/" + forgetest.Repository,
		Env: []string{"GIT_PROJECT_ROOT=" + r.Dir, "GIT_HTTP_EXPORT_ALL=1"}})
	server := httptest.NewTLSServer(mux)
	r.T.Cleanup(server.Close)
	roots := filepath.Join(r.Dir, "..", "roots.pem")
	if err := os.WriteFile(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		r.T.Fatal(err)
	}
	return server.Listener.Addr().String(), []string{"SSL_CERT_FILE=" + roots}
}
