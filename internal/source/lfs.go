package source

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"kontiki/errs"
	"kontiki/internal/base/bytesize"
	"kontiki/internal/base/disk"
	"kontiki/internal/base/iofunc"
)

const (
	maxPointerSize = 1 << 10 // maximum size of a Git LFS pointer, in bytes
	lfsBatch       = 100     // objects per batch request
	lfsType        = "application/vnd.git-lfs+json"
	maxLFSResponse = 4 << 20 // maximum size of a batch response, in bytes
	lfsObjects     = "/objects/batch"
)

// lfsObject identifies an LFS file by its content.
type lfsObject struct {
	OID  string `json:"oid"` // SHA-256
	Size int64  `json:"size"`
}

// lfsSource fetches LFS objects and calls put for each, in any order.
type lfsSource interface {
	get(ctx context.Context, objects []lfsObject, put func(lfsObject, io.Reader) error) error
}

// lfsServer is an LFS endpoint and the headers to send to it.
type lfsServer struct {
	Href   string            `json:"href"`
	Header map[string]string `json:"header"`
}

var oidPattern = regexp.MustCompile(`^[0-9a-f]{64}$`)

// readPointer parses a Git LFS pointer; ok is false if b is not one.
func readPointer(b []byte) (o lfsObject, ok bool) {
	if !isPointer(b) {
		return o, false
	}
	for lines := bufio.NewScanner(bytes.NewReader(b)); lines.Scan(); {
		key, value, _ := strings.Cut(lines.Text(), " ")
		switch key {
		case "oid":
			o.OID, _ = strings.CutPrefix(value, "sha256:")
		case "size":
			size, err := strconv.ParseInt(value, 10, 64)
			if err != nil {
				return o, false
			}
			o.Size = size
		}
	}
	return o, oidPattern.MatchString(o.OID) && o.Size >= 0
}

// fetchLFS replaces LFS pointers with the files they refer to.
func (c *clone) fetchLFS(r *repo, root *treeNode) error {
	pointers := map[lfsObject][]*treeNode{}
	if err := findPointers(root, r, pointers); err != nil {
		return err
	}
	if len(pointers) == 0 {
		return nil
	}
	if remote, ok := r.lfs.(*lfsRemote); ok {
		var err error
		if remote.configured, err = c.configuredLFS(root); err != nil {
			return err
		}
	}
	if c.scope.loading {
		return nil // only the server's URL is needed
	}
	dir, err := c.folder("lfs")
	if err != nil {
		return err
	}
	var objects []lfsObject
	var sum int64
	for o := range pointers {
		if sum += o.Size; sum < 0 || sum > c.Limits.Bytes {
			return errs.New(errs.TooLarge, "the LFS files of %s exceed %s in total", r.url, bytesize.Format(c.Limits.Bytes)).
				WithField("git.lfs").WithHint("deploy without LFS, or from a smaller repository")
		}
		objects = append(objects, o)
	}
	c.progressf("downloading %d LFS files, %s", len(objects), bytesize.Format(sum))
	err = r.lfs.get(c.ctx, objects, func(o lfsObject, content io.Reader) error { return keepLFS(c.ctx, dir, o, content) })
	if err != nil {
		return err
	}
	for o, nodes := range pointers {
		file := filepath.Join(dir, o.OID)
		if _, err := os.Stat(file); err != nil {
			return gitFailed("the LFS server does not have the file %q", nodes[0].path()).WithField("git.lfs").
				WithHint("push the file with: git lfs push --all")
		}
		for _, n := range nodes {
			n.file, n.size = file, o.Size
		}
	}
	return nil
}

// findPointers collects the pointers of one repository; it skips submodules, which have their own LFS servers.
func findPointers(dir *treeNode, r *repo, found map[lfsObject][]*treeNode) error {
	for _, n := range dir.children {
		if n.dir {
			if err := findPointers(n, r, found); err != nil {
				return err
			}
			continue
		}
		if n.repo != r || n.link != "" || n.size > maxPointerSize {
			continue
		}
		b, err := n.read(maxPointerSize)
		if err != nil {
			return err
		}
		if o, ok := readPointer(b); ok {
			found[o] = append(found[o], n)
		}
	}
	return nil
}

// keepLFS stores one LFS object and verifies its size and hash.
func keepLFS(ctx context.Context, dir string, o lfsObject, content io.Reader) error {
	f, err := os.Create(filepath.Join(dir, o.OID))
	if err != nil {
		return disk.Error(err, "store an LFS file")
	}
	sum := sha256.New()
	n, err := io.Copy(io.MultiWriter(f, sum), iofunc.WithContext(ctx, io.LimitReader(content, o.Size+1)))
	if err = errors.Join(err, f.Close()); err != nil {
		return disk.Error(err, "store an LFS file")
	}
	if n != o.Size || hex.EncodeToString(sum.Sum(nil)) != o.OID {
		return gitFailed("the LFS server sent the wrong content for object %s", o.OID).WithField("git.lfs").
			WithHint("push the file again with: git lfs push --all")
	}
	return nil
}

// lfsLocal is the LFS object directory of a local repository.
type lfsLocal string

func (dir lfsLocal) get(_ context.Context, objects []lfsObject, put func(lfsObject, io.Reader) error) error {
	for _, o := range objects {
		f, err := os.Open(filepath.Join(string(dir), o.OID[:2], o.OID[2:4], o.OID))
		if errors.Is(err, fs.ErrNotExist) {
			continue // fetchLFS reports missing objects
		}
		if err != nil {
			return fmt.Errorf("failed to read an LFS file: %w", err)
		}
		err = put(o, f)
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// lfsRemote is a Git LFS server, accessed through the batch API.
type lfsRemote struct {
	clone      *clone
	url        gitURL
	configured *lfsServer // nil for the repository's default server
}

func (l *lfsRemote) get(ctx context.Context, objects []lfsObject, put func(lfsObject, io.Reader) error) error {
	server, err := l.server(ctx)
	if err != nil {
		return err
	}
	t := l.clone.httpTransport()
	defer t.CloseIdleConnections()
	d := &lfsDownload{server: server, client: &http.Client{Transport: t, CheckRedirect: onlyHTTPS}, put: put}
	for len(objects) > 0 {
		n := min(len(objects), lfsBatch)
		if err := d.batch(ctx, objects[:n]); err != nil {
			return err
		}
		objects = objects[n:]
	}
	return nil
}

func (l *lfsRemote) server(ctx context.Context) (lfsServer, error) {
	if l.configured != nil {
		l.clone.progressf("%s sets the LFS server to %s", lfsConfig, l.configured.Href)
		return *l.configured, nil
	}
	remote, err := l.clone.connect(l.url)
	if err != nil {
		return lfsServer{}, err
	}
	server, err := remote.lfs(ctx)
	return server, errors.Join(err, remote.Close())
}

// onlyHTTPS allows only https redirects, and drops the authorization headers when the host changes.
func onlyHTTPS(r *http.Request, via []*http.Request) error {
	if r.URL.Scheme != "https" {
		return gitFailed("the LFS server redirects to %s, which is not https", redactURLs(r.URL.Scheme+"://"+r.URL.Host)).WithField("git.lfs")
	}
	if len(via) >= 5 || r.Method != http.MethodGet {
		return gitFailed("the LFS server redirected too many times, or redirected a non-GET request").WithField("git.lfs")
	}
	if r.URL.Host != via[0].URL.Host {
		r.Header = http.Header{"Accept": {"*/*"}}
	}
	return nil
}

func (r *httpRemote) lfs(context.Context) (lfsServer, error) {
	base := r.url.String()
	if !strings.HasSuffix(base, ".git") {
		base += ".git"
	}
	return lfsAt(base+"/info/lfs", r.cred), nil
}

// lfs asks the ssh server for the LFS endpoint and its authorization headers.
func (r *sshRemote) lfs(context.Context) (lfsServer, error) {
	s, err := r.run("git-lfs-authenticate", r.url.path, "download")
	if err != nil {
		return lfsServer{}, err
	}
	defer s.Close()
	var server lfsServer
	if err := json.NewDecoder(io.LimitReader(s.out, maxLFSResponse)).Decode(&server); err != nil {
		return lfsServer{}, gitFailed("%s did not return an LFS endpoint: %s", r.url, errs.Line(s.stderr.String())).WithField("git.lfs").
			WithHint("deploy without LFS, or over https")
	}
	return server, nil
}

// lfsDownload downloads LFS objects from one server.
type lfsDownload struct {
	server lfsServer
	client *http.Client
	put    func(lfsObject, io.Reader) error
}

type lfsAction struct {
	lfsObject
	Actions struct {
		Download *lfsServer `json:"download"`
	} `json:"actions"`
	Error *struct {
		Message string `json:"message"`
	} `json:"error"`
}

func (d *lfsDownload) batch(ctx context.Context, objects []lfsObject) error {
	body, err := json.Marshal(map[string]any{"operation": "download", "transfers": []string{"basic"}, "objects": objects})
	if err != nil {
		return fmt.Errorf("failed to request LFS files: %w", err)
	}
	res, err := d.do(ctx, http.MethodPost, lfsServer{Href: d.server.Href + lfsObjects, Header: d.server.Header}, bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer res.Body.Close()
	var answer struct {
		Objects []lfsAction `json:"objects"`
	}
	if err := json.NewDecoder(io.LimitReader(res.Body, maxLFSResponse)).Decode(&answer); err != nil {
		return gitFailed("the LFS server sent an invalid response").WithField("git.lfs").WithHint("deploy without LFS")
	}
	asked := map[lfsObject]bool{}
	for _, o := range objects {
		asked[o] = true
	}
	for _, a := range answer.Objects {
		switch {
		case a.Error != nil:
			return gitFailed("the LFS server rejected %s: %s", errs.Line(a.OID), errs.Line(a.Error.Message)).WithField("git.lfs").
				WithHint("push the file again with: git lfs push --all")
		case !asked[a.lfsObject] || a.Actions.Download == nil:
			continue
		}
		if err := d.download(ctx, a); err != nil {
			return err
		}
	}
	return nil
}

func (d *lfsDownload) download(ctx context.Context, a lfsAction) error {
	from := *a.Actions.Download
	if sameOrigin(from.Href, d.server.Href) && from.Header["Authorization"] == "" {
		from.Header = d.server.Header
	}
	res, err := d.do(ctx, http.MethodGet, from, nil)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	return d.put(a.lfsObject, res.Body)
}

func (d *lfsDownload) do(ctx context.Context, method string, at lfsServer, body io.Reader) (*http.Response, error) {
	u, err := url.Parse(at.Href)
	if err != nil || u.Scheme != "https" || u.Host == "" {
		return nil, gitFailed("the LFS server returned a URL that is not https").WithField("git.lfs").WithHint("deploy without LFS")
	}
	req, err := http.NewRequestWithContext(ctx, method, at.Href, body)
	if err != nil {
		return nil, fmt.Errorf("failed to request LFS files: %w", err)
	}
	for key, value := range at.Header {
		req.Header.Set(key, value)
	}
	if body != nil {
		req.Header.Set("Content-Type", lfsType)
		req.Header.Set("Accept", lfsType)
	}
	res, err := d.client.Do(req)
	if err != nil {
		return nil, err
	}
	if res.StatusCode != http.StatusOK {
		_ = res.Body.Close()
		return nil, gitFailed("the LFS server %s returned status %d", u.Host, res.StatusCode).WithField("git.lfs").
			WithHint("check that the credential can read LFS files, or deploy without LFS")
	}
	return res, nil
}

func sameOrigin(a, b string) bool {
	x, err := url.Parse(a)
	if err != nil {
		return false
	}
	y, err := url.Parse(b)
	return err == nil && x.Scheme == y.Scheme && x.Host == y.Host
}
