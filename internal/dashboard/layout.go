package dashboard

import (
	"bytes"
	"cmp"
	"embed"
	"html/template"
	"net/http"
	"strings"
	"time"

	"kontiki/api"
	"kontiki/fsm"
)

//go:embed web
var web embed.FS

// frame holds the data of the layout that all pages share.
type frame struct {
	Theme   string // light, dark or "" for the browser's
	Cluster string // its base domain
	Verdict overallStatus
	Name    string // of the template
	Title   string
	Section string // current navigation section
	Events  string
	Every   int64  // refresh interval in seconds; see view.every
	Pulse   string // fingerprint of the state that the page shows
	Node    string // node that rendered the page
	AsOf    time.Time
	Stale   bool // no leader has recently confirmed the state
	Data    any
	Me      api.Me
	zips    bool // the browser accepts gzip

	health   api.MonitoringHealth
	settings fsm.Settings
}

// staleAfter is how long a state counts as current without confirmation from a leader.
const staleAfter = 3 * time.Second

// frame fetches the data that every page shows.
func (v *visit) frame() (*frame, error) {
	f := &frame{Theme: theme(v.Request), zips: acceptsGzip(v.Request)}
	if err := v.ask.get("/api/me", nil, &f.Me); err != nil {
		return f, err
	}
	v.ask.tokenID = f.Me.ID
	if err := v.ask.get("/api/cluster/settings", nil, &f.settings); err != nil {
		return f, err
	}
	f.Cluster = f.settings.BaseDomain
	var err error
	if f.health, err = v.site.health.get(v, cachedResponse[api.MonitoringHealth]("/api/monitoring/health")); err != nil {
		return f, err
	}
	f.Verdict, f.Pulse = overallStatusOf(f.health), pulseOf(v.ask, f.health)
	v.around = f
	return f, nil
}

func (f *frame) fill(v *visit, shown view) {
	f.Name, f.Title, f.Data, f.Events = shown.name, shown.title, shown.data, cmp.Or(shown.events, own+"events")
	f.Every = int64(shown.every.Seconds())
	f.Section = strings.SplitN(strings.TrimPrefix(v.URL.Path, "/"), "/", 2)[0]
	f.Node, f.AsOf = v.ask.node, v.now
	if v.ask.stale > staleAfter {
		f.Stale, f.AsOf = true, v.now.Add(-v.ask.stale)
	}
}

// templates holds the page templates by name, each wrapped in the layout.
var templates = parse()

func parse() map[string]*template.Template {
	files, err := web.ReadDir("web")
	if err != nil {
		panic(err) // the files are embedded
	}
	out := map[string]*template.Template{}
	for _, f := range files {
		name, page := strings.CutSuffix(f.Name(), ".html")
		if page && name != "layout" {
			out[name] = template.Must(template.New("layout.html").Funcs(words).ParseFS(web, "web/layout.html", "web/"+f.Name()))
		}
	}
	return out
}

// render writes a page. It buffers the output so that a template error never produces a partial page.
func render(w http.ResponseWriter, status int, f *frame) {
	var out bytes.Buffer
	if err := templates[f.Name].Execute(&out, f); err != nil {
		http.Error(w, "the page cannot be shown because of a bug in Kontiki: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	if f.zips {
		w.Header().Set("Content-Encoding", "gzip")
	}
	w.WriteHeader(status)
	send(w, out.Bytes(), f.zips)
}
