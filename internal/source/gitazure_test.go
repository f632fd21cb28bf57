package source

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/go-git/go-git/v5/plumbing"
)

// azureOffers lists the git capabilities that Azure DevOps advertises, in the cloud and on premises.
var azureOffers = map[string]string{
	"cloud":  "multi_ack thin-pack side-band side-band-64k no-progress multi_ack_detailed no-done shallow allow-tip-sha1-in-want filter",
	"server": "multi_ack thin-pack side-band side-band-64k no-progress multi_ack_detailed no-done",
}

// azure makes a git server behave like Azure DevOps. It advertises only the given capabilities, and rejects clients
// that lack multi_ack or request any other capability.
func (s *gitServer) azure(t *testing.T, offers string) {
	backend := &cgi.Handler{Path: runGit(t, ".", "--exec-path") + "/git-http-backend", Env: []string{"GIT_PROJECT_ROOT=" + s.root,
		"GIT_HTTP_EXPORT_ALL=1", "GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=safe.directory", "GIT_CONFIG_VALUE_0=*"}, Stderr: io.Discard}
	s.on(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodGet {
			answer := httptest.NewRecorder()
			backend.ServeHTTP(answer, r)
			w.Header().Set("Content-Type", answer.Header().Get("Content-Type"))
			w.WriteHeader(answer.Code)
			_, _ = w.Write(offering(answer.Body.Bytes(), offers))
			return true
		}
		body, err := io.ReadAll(r.Body)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return true
		}
		first, _, _ := strings.Cut(string(body), "\n") // <length>want <object> <capability>...
		asked := strings.Fields(first)[2:]
		if !slices.Contains(asked, "multi_ack") && !slices.Contains(asked, "multi_ack_detailed") {
			http.Error(w, "TF401041: The Git protocol sent is not as expected (Clients must support multi-ack.).", http.StatusBadRequest)
			return true
		}
		for _, word := range asked {
			if !slices.Contains(strings.Fields(offers), word) {
				http.Error(w, "not offered: "+word, http.StatusBadRequest)
				return true
			}
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		return false
	})
}

// offering replaces the capabilities that a server advertises after the first ref.
func offering(answer []byte, offers string) []byte {
	begin := bytes.IndexByte(answer, 0)
	if begin < 0 {
		return answer
	}
	end := begin + bytes.IndexByte(answer[begin:], '\n')
	line := bytes.LastIndex(answer[:begin], []byte(" HEAD")) - 2*len(plumbing.ZeroHash)
	said := string(answer[line:begin]) + "\x00" + offers + " symref=HEAD:refs/heads/main\n"
	return slices.Concat(answer[:line-4], fmt.Appendf(nil, "%04x%s", len(said)+4, said), answer[end+1:])
}

func TestAzureDevOps(t *testing.T) {
	for name, offers := range azureOffers {
		t.Run(name, func(t *testing.T) {
			s := newGitServer(t)
			r := s.repo(t, "org/My project/_git/site")
			old, main, dev := history(t, r)
			s.azure(t, offers)
			for ref, want := range map[string]string{"": main, "main": main, "feature/dev": dev, "v1": old, old: old, old[:9]: old} {
				if _, commit := cloned(t, s.request(t, "org/My%20project/_git/site", ref)); commit != want {
					t.Errorf("%q is commit %s, want %s", ref, commit, want)
				}
			}
		})
	}
}

// tagged creates a commit that is reachable only through an annotated tag and a tag of that tag.
func tagged(t *testing.T, r *testRepo) (commit string, tags []string) {
	t.Helper()
	r.commit(map[string]string{"index.html": "one"})
	runGit(t, r.dir, "checkout", "-q", "--detach")
	commit = r.commit(map[string]string{"index.html": "released"})
	runGit(t, r.dir, "tag", "-a", "-m", "x", "v1")
	runGit(t, r.dir, "tag", "-a", "-m", "x", "signed-off", "v1")
	runGit(t, r.dir, "checkout", "-q", "main")
	r.commit(map[string]string{"index.html": "two"})
	return commit, []string{runGit(t, r.dir, "rev-parse", "v1"), runGit(t, r.dir, "rev-parse", "signed-off")}
}

func TestACommitThatOnlyAnAnnotatedTagNames(t *testing.T) {
	s, sshd := newGitServer(t), newSSHServer(t)
	for _, gives := range []string{"false", "true"} { // whether any object can be fetched by its hash
		t.Run("any object "+gives, func(t *testing.T) {
			for way, request := range map[string]func(*testing.T, string, string) CloneRequest{"https": s.request, "ssh": sshd.request} {
				root := map[string]string{"https": s.root, "ssh": sshd.root}[way]
				r := newRepo(t, root+"/"+gives)
				commit, tags := tagged(t, r)
				runGit(t, r.dir, "config", "uploadpack.allowAnySHA1InWant", gives)
				for _, ref := range []string{"v1", "signed-off", "refs/tags/v1", commit, tags[0], tags[1], commit[:10], tags[0][:10]} {
					var said []string
					req := request(t, gives, ref)
					req.Progress = func(line string) { said = append(said, line) }
					if files, got := cloned(t, req); got != commit || files["index.html"] != "released" {
						t.Errorf("%s, %s: got %s with %v, want %s", way, ref, got, files, commit)
					}
					if all := strings.Contains(strings.Join(said, "\n"), "fetching all"); all != (len(ref) == 10 && ref != "signed-off") {
						t.Errorf("%s, %s: asked for everything: %t", way, ref, all)
					}
				}
				local := CloneRequest{URL: r.dir, Ref: tags[1][:10], Rules: GitRules{Local: true}, Dir: t.TempDir()}
				if _, got := cloned(t, local); got != commit {
					t.Errorf("local: got %s, want %s", got, commit)
				}
				if err := os.RemoveAll(r.dir); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

func TestAzureDevOpsAddresses(t *testing.T) {
	for address, want := range map[string]string{
		"https://dev.azure.com/contoso/Shop/_git/web":              "https://dev.azure.com/contoso/Shop/_git/web",
		"https://contoso@dev.azure.com/contoso/My%20Shop/_git/web": "https://dev.azure.com/contoso/My%20Shop/_git/web",
		"https://contoso.visualstudio.com/Shop/_git/web":           "https://contoso.visualstudio.com/Shop/_git/web",
		"git@ssh.dev.azure.com:v3/contoso/Shop/web":                "ssh://ssh.dev.azure.com/v3/contoso/Shop/web",
		"contoso@vs-ssh.visualstudio.com:v3/contoso/Shop/web":      "ssh://vs-ssh.visualstudio.com/v3/contoso/Shop/web",
	} {
		if err := CheckGit(address, "main", GitRules{}); err != nil {
			t.Errorf("%s: %v", address, err)
			continue
		}
		if u, err := parseGitURL(address); err != nil || u.String() != want {
			t.Errorf("%s is read as %s: %v", address, u, err)
		}
		if kept := PlainURL(address); strings.HasPrefix(address, "https") && kept != want || kept != address && !strings.Contains(address, "contoso@dev") {
			t.Errorf("%s is kept as %s", address, kept)
		}
	}
	for _, address := range []string{"https://token@dev.azure.com/contoso/Shop/_git/web", "https://contoso:pw@dev.azure.com/contoso/Shop/_git/web"} {
		if CheckGit(address, "main", GitRules{}) == nil {
			t.Errorf("%s is taken, with its credentials", address)
		}
	}
}
