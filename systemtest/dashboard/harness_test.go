package dashboard

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"kontiki/internal/base/testtier"
	"kontiki/systemtest/harness"
)

func TestTheBrowserIgnoresAPageThatItIsLeaving(t *testing.T) {
	testtier.Slow(t)
	// Right after the click, the page reports whether its own button would be found.
	find := fmt.Sprintf(harness.Named, harness.Quoted("Confirm"), harness.Quoted("button"))
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		if r.URL.Path == "/next" {
			io.WriteString(w, `<body><script>document.body.append('found: ' + sessionStorage.found)</script>`)
			return
		}
		io.WriteString(w, `<a href="#same">Fragment</a><a href="/next">Link</a><form action="/next"><button>Form</button></form><button>Confirm</button>
<script>onclick = () => queueMicrotask(() => { sessionStorage.found = !!`+find+` })</script>`)
	}))
	defer site.Close()
	p := harness.NewBrowser(t, site.Listener.Addr().String())
	for _, control := range []string{"Link", "Form"} {
		p.Open("/")
		p.Press("Fragment")
		p.Press(control)
		p.AwaitText("found: ")
		if said := harness.Evaluate[string](p, "document.body.innerText"); said != "found: false" {
			t.Errorf("after pressing %s, the old page's button was %s", control, said)
		}
	}
}
