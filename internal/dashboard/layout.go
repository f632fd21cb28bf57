package dashboard

import (
	"bytes"
	"cmp"
	"embed"
	"html/template"
	"net/http"
	"strings"
	"sync"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

//go:embed web
var web embed.FS

// layout holds the data of the layout that all pages share.
type layout struct {
	Theme          string // light, dark, or "" for the browser's preference
	Cluster        string // the cluster's base domain
	Status         overallStatus
	Name           string // template name
	Title          string
	Section        string // current navigation section
	Events         string
	RefreshSeconds int64  // refresh interval in seconds; see view.refresh
	Fingerprint    string // fingerprint of the state that the page shows
	Node           string // node that rendered the page
	AsOf           time.Time
	Stale          bool // no leader has recently confirmed the state
	Data           any
	Me             api.Me
	gzip           bool // the browser accepts gzip

	path     string // path of the page; "" in the response to a form
	health   api.MonitoringHealth
	settings fsm.Settings
}

// staleAfter is how long a state counts as current without confirmation from a leader.
const staleAfter = 3 * time.Second

// loadLayout fetches the data that every page shows.
func (v *request) loadLayout() (*layout, error) {
	f := &layout{Theme: theme(v.Request), gzip: acceptsGzip(v.Request)}
	var err error
	if f.Me, err = v.api.Me(v.Context()); err != nil {
		return f, err
	}
	v.api.tokenID = f.Me.ID
	if f.settings, err = v.api.Settings(v.Context()); err != nil {
		return f, err
	}
	f.Cluster = f.settings.BaseDomain
	if f.health, err = v.server.health.get(v, (*apiClient).MonitoringHealth); err != nil {
		return f, err
	}
	f.Status, f.Fingerprint = overallStatusOf(f.health), fingerprintOf(v.api, f.health)
	v.layout = f
	return f, nil
}

func (f *layout) fill(v *request, page view) {
	f.Name, f.Title, f.Data, f.Events = page.name, page.title, page.data, cmp.Or(page.events, assetPrefix+"events")
	f.RefreshSeconds = int64(page.refresh.Seconds())
	f.Section = strings.SplitN(strings.TrimPrefix(v.URL.Path, "/"), "/", 2)[0]
	if v.Method == http.MethodGet {
		f.path = v.URL.Path
	}
	f.Node, f.AsOf = v.api.node, v.now
	if v.api.stale > staleAfter {
		f.Stale, f.AsOf = true, v.now.Add(-v.api.stale)
	}
}

// templates holds the page templates by name, each wrapped in the layout. The files NAME.PART.html hold the parts of NAME.html.
var templates = sync.OnceValue(parse)

func parse() map[string]*template.Template {
	files, err := web.ReadDir("web")
	if err != nil {
		panic(err) // cannot fail: the files are embedded
	}
	out := map[string]*template.Template{}
	for _, f := range files {
		name, page := strings.CutSuffix(f.Name(), ".html")
		if page && name != "layout" && !strings.Contains(name, ".") {
			out[name] = template.Must(template.New("layout.html").Funcs(templateFuncs).ParseFS(web, "web/layout.html", "web/"+name+".*html"))
		}
	}
	return out
}

// render writes a page. It buffers the output so that a template error never produces a partial page.
func render(w http.ResponseWriter, status int, f *layout) {
	var out bytes.Buffer
	if err := templates()[f.Name].Execute(&out, f); err != nil {
		http.Error(w, "the page cannot be shown because of a bug in Kontiki: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	if f.gzip {
		w.Header().Set("Content-Encoding", "gzip")
	}
	w.WriteHeader(status)
	writePage(w, out.Bytes(), f.gzip)
}
