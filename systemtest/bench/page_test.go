//go:build bench

package bench

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"kontiki/api"
	"kontiki/client"
	"kontiki/fsm"
	"kontiki/systemtest/harness"
)

// part sorts the durations and returns the given quantile.
func part(took []time.Duration, share float64) time.Duration {
	slices.Sort(took)
	return took[min(len(took)-1, int(share*float64(len(took))))]
}

// fillProjects creates projects, each with a live deployment.
func fillProjects(t *testing.T, c *harness.Cluster, projects int) {
	t.Helper()
	const workers = 16
	var wg sync.WaitGroup
	next := make(chan int)
	for range workers {
		cl := c.Client(t)
		wg.Go(func() {
			for i := range next {
				if _, err := deployToEnd(t, cl, fmt.Sprintf("site-%04d", i), fmt.Sprint("release ", i)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for i := range projects {
		next <- i
	}
	close(next)
	wg.Wait()
}

func TestBenchFirstPage(t *testing.T) {
	const projects, rounds = 1000, 21
	c := harness.StartCluster(t, 3, harness.Options{})
	fillProjects(t, c, projects)
	p := harness.NewBrowser(t, c.Leader(t).APIAddr)
	p.SignIn(c.Token)
	// Milliseconds from the request to the first response byte, to the end of the stylesheet, and to the first paint.
	const paint = "performance.getEntriesByName('first-contentful-paint')[0]"
	const load = "performance.getEntriesByType('navigation')[0]"
	const styles = "performance.getEntriesByType('resource').find(r => r.name.includes('/style.css'))"
	const times = "[" + load + ".responseStart, " + styles + ".responseEnd, " + paint + ".startTime].map(t => t - " + load + ".requestStart)"
	var first, again [3][]time.Duration
	size := 0
	for i := range 2 * rounds {
		if i%2 == 0 { // changed state and a cold browser cache
			if _, err := chromedp.Call(p.Tab, network.ClearBrowserCache, cdp.Empty{}); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Client(t).CreateProject(t.Context(), api.ProjectCreate{Name: fmt.Sprintf("new-%d", i)}); err != nil {
				t.Fatal(err)
			}
		}
		p.Open("/")
		p.AwaitCondition("see the page painted", paint)
		into := &first
		if i%2 == 1 {
			into = &again
		}
		for part, took := range harness.Evaluate[[3]float64](p, times) {
			into[part] = append(into[part], time.Duration(took*float64(time.Millisecond)).Round(time.Millisecond))
		}
		if i%2 == 1 {
			continue
		}
		size = harness.Evaluate[int](p, load+".transferSize + performance.getEntriesByType('resource').reduce((n, r) => n + r.transferSize, 0)")
	}
	header(fmt.Sprintf("The first page with %d projects, from request on", projects), "", "answered", "styled", "painted", "p95", "best", "target")
	row("nothing kept", part(first[0], .5), part(first[1], .5), part(first[2], .5), part(first[2], .95), part(first[2], 0), "300ms")
	row("opened again", part(again[0], .5), part(again[1], .5), part(again[2], .5), part(again[2], .95), part(again[2], 0), "")
	header("Its bytes with styles and script", "sent", "target")
	row(size, 100_000)
	atMost(t, "the first page", part(first[2], .5), 300*time.Millisecond)
	if size > 100_000 {
		t.Errorf("the first page has %d bytes, the target is 100,000", size)
	}
}

// openPage simulates the dashboard's script: it follows the event stream and reloads the page on each change.
func openPage(t *testing.T, n *harness.Node, token string, wg *sync.WaitGroup) {
	cookie := signedIn(t, n, token)
	page := func() string {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.APIAddr+"/", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Accept", "text/html")
		req.AddCookie(cookie)
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			return ""
		}
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		if err != nil || res.StatusCode != http.StatusOK {
			return ""
		}
		_, fingerprint, _ := strings.Cut(string(text), `data-fingerprint="`)
		fingerprint, _, _ = strings.Cut(fingerprint, `"`)
		return fingerprint
	}
	was := page()
	if was == "" {
		t.Fatal("the home page has no fingerprint")
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.APIAddr+"/page/events", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.AddCookie(cookie)
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	wg.Go(func() {
		defer res.Body.Close()
		lines := bufio.NewScanner(res.Body)
		for lines.Scan() { // until the test ends
			if data, is := strings.CutPrefix(lines.Text(), "data: "); is && !strings.Contains(data, `"pulse":"`+was+`"`) {
				was = page()
			}
		}
	})
}

func signedIn(t *testing.T, n *harness.Node, token string) *http.Cookie {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.APIAddr+"/sign-in", strings.NewReader("token="+token))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Accept", "text/html")
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	res, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if len(res.Cookies()) != 1 {
		t.Fatalf("signing in gives the status %d", res.StatusCode)
	}
	return res.Cookies()[0]
}

func TestBenchOpenPages(t *testing.T) {
	const pages, long = 200, 30 * time.Second
	c := harness.StartCluster(t, 3, harness.Options{})
	fillProjects(t, c, 20)
	used := func() (all time.Duration) {
		for _, n := range c.Nodes {
			all += cpuTime(t, n.Cmd.Process.Pid)
		}
		return all
	}
	share := func() float64 {
		time.Sleep(5 * time.Second) // let earlier work finish
		before, began := used(), time.Now()
		time.Sleep(long)
		return 100 * float64(used()-before) / float64(time.Since(began))
	}
	idle := share()
	var wg sync.WaitGroup
	t.Run("pages", func(t *testing.T) { // the pages close when this subtest ends
		for i := range pages {
			openPage(t, c.Nodes[i%len(c.Nodes)], c.Token, &wg)
		}
		open := share()
		header(fmt.Sprintf("What %d open pages cost three nodes when nothing happens", pages), "without", "with", "of a core", "target")
		row(fmt.Sprintf("%.1f %%", idle), fmt.Sprintf("%.1f %%", open), fmt.Sprintf("%.1f %%", open-idle), "10.0 %")
		if open-idle > 10 {
			t.Errorf("%d open pages cost %.1f %% of a core, the target is 10 %%", pages, open-idle)
		}
	})
	wg.Wait()
}

// phasesSeen is a script that records when the page first shows each phase of each deployment.
const phasesSeen = `(() => {
	const order = ['queued', 'pulling source', 'building', 'copying files', 'creating symlinks', 'updating routes', 'health check', 'active']
	const seen = window.seen = {}
	const look = () => {
		const moving = document.querySelector('#top .in-progress'), newest = document.querySelector('#deployments tbody tr')
		const at = moving ? [moving.querySelector('a').textContent, order.indexOf(moving.querySelector('.st').textContent)]
			: newest && newest.querySelector('.st').textContent === 'active' ? [newest.querySelector('th').textContent.trim(), 7] : null
		for (let i = 0; at && i <= at[1]; i++) seen[at[0] + ' ' + order[i].replaceAll(' ', '_')] ||= Date.now()
	}
	new MutationObserver(() => requestAnimationFrame(look)).observe(document.getElementById('main'), { childList: true, subtree: true })
	return true
})()`

func TestBenchPhaseOnPage(t *testing.T) {
	const versions = 40
	c := harness.StartCluster(t, 3, harness.Options{})
	cl := c.Client(t)
	if _, err := deployToEnd(t, cl, "shop", "first"); err != nil {
		t.Fatal(err)
	}
	p := harness.NewBrowser(t, c.Others(c.Leader(t))[0].APIAddr)
	p.SignIn(c.Token)
	p.Open("/projects/shop")
	p.AwaitCondition("hear from the stream", "document.querySelector('#live [data-word]').textContent === 'live'")
	harness.Evaluate[bool](p, phasesSeen)
	committed := map[string]int64{}
	for i := range versions {
		d, err := cl.Deploy(t.Context(), client.DeployRequest{Project: "shop", Archive: strings.NewReader(string(harness.Site(t, fmt.Sprint("v", i)))), ContentType: "application/x-tar"})
		if err != nil {
			t.Fatal(err)
		}
		err = cl.Follow(t.Context(), d.ID, 0, func(e api.Event) error {
			key := fmt.Sprintf("#%d %s", e.Number, e.Phase)
			if _, known := committed[key]; !known && e.Type == api.EventProgress {
				committed[key] = time.Now().UnixMilli()
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		p.AwaitCondition("see it serve", fmt.Sprintf("seen['#%d %s']", d.Number, fsm.PhaseActive))
	}
	seen := harness.Evaluate[map[string]int64](p, "seen")
	var took []time.Duration
	for phase, at := range committed {
		if seen[phase] == 0 {
			t.Errorf("the page never showed %s", phase)
			continue
		}
		took = append(took, time.Duration(max(0, seen[phase]-at))*time.Millisecond)
	}
	header(fmt.Sprintf("From a phase's commit to its being on the page, %d phases of %d deployments", len(took), versions), "best", "p50", "p95", "target")
	row(part(took, 0), part(took, .5), part(took, .95), "200ms")
	atMost(t, "a phase's way to the page", part(took, .95), 200*time.Millisecond)
}
