//go:build faults

package dashboard

import (
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"

	"kontiki/api"
	"kontiki/internal/certs/testca"
	"kontiki/internal/engine/docker/dockertest"
	"kontiki/systemtest/harness"
)

const pastedCompose = `services:
  web:
    image: %[1]s
    ports: ["80:8080"]
    environment:
      GREETING: ${GREETING:?}
    depends_on: [db]
  db:
    image: %[1]s
    volumes: ["data:/data"]
volumes:
  data:
jobs:
  report:
    image: %[1]s
    command: [say, report sent]
    triggers:
      schedule:
        - cron: "0 3 1 1 *"
`

// paste replaces the content of a field, as pasting does.
func paste(p *harness.Browser, field, text string) {
	p.T.Helper()
	at := harness.ByName(field, "input,textarea")
	p.Do("focus "+field, chromedp.Click(at))
	harness.Evaluate[bool](p, string(at)+".select() === undefined")
	if _, err := chromedp.Call(p.Tab, input.InsertText, input.InsertTextParams{Text: text}); err != nil {
		p.T.Fatalf("paste into %s: %v", field, err)
	}
}

// A user goes from an empty cluster to a scaled Compose application with a domain, and operates it, in the browser alone.
func TestSystemDashboardOperatesAComposeApplication(t *testing.T) {
	if !harness.WithOwnEngine(t) {
		return
	}
	engine := os.Getenv("DOCKER_HOST")
	registry := dockertest.NewRegistry(t)
	registry.Push(t, "team/app", "1", dockertest.Image{Ports: []string{"8080/tcp"}})
	dns, err := testca.ServeDNS()
	if err != nil {
		t.Fatal(err)
	}
	defer dns.Close()
	c := harness.StartCluster(t, 2, harness.Options{Engines: []string{engine, engine}, AutoEngine: true, Settings: map[string]any{"resolver": dns.Addr, "sources": map[string]any{"private": true}}})
	const domain = "shop.example.org"
	p := harness.NewBrowser(t, c.Nodes[0].APIAddr)
	// settled waits for the project page to show a live deployment. Until then, its buttons may be replaced.
	settled := func(number int, text string) {
		t.Helper()
		p.Press("Services")
		p.AwaitCondition("see "+text, fmt.Sprintf("(text => text.includes('#%d is live') && text.includes(%s))(document.body.innerText) && !document.querySelector('.in-progress')", number, harness.Quoted(text)))
	}

	p.SignIn(c.Token)
	p.Press("Deploy")
	p.Press("Compose file")
	p.Fill("Project", "shop")
	paste(p, "compose.yaml", fmt.Sprintf(pastedCompose, registry.Host+"/team/app:1"))
	p.AwaitText("service web: image")
	p.Fill("GREETING", "Ahoy")
	p.Press("Deploy #1")
	p.AwaitCondition("see the deployment", "location.pathname.startsWith('/deployments/')")
	p.Press("shop")
	settled(1, "2 of 2 replicas serving")

	p.Press("Scale web")
	paste(p, "Replicas of web", "3")
	p.Press("Review changes")
	p.AwaitText("scale service web from 1 replica to 3 replicas")
	p.Press("Apply changes")
	settled(2, "4 of 4 replicas serving")

	p.Press("Overview")
	p.Fill("Domain", domain)
	p.Press("Add domain")
	p.AwaitText("Waiting for DNS")
	address := harness.Evaluate[string](p, "document.querySelector('[data-label=Value] code').firstChild.textContent")
	if net.ParseIP(address) == nil {
		t.Fatalf("the record points to %q", address)
	}
	dns.Lead(domain, address)
	p.AwaitText("DNS configured")
	c.AwaitServing(t, domain, "/env?name=GREETING", "Ahoy")

	// Requests to both nodes are summed, and a relayed request counts once.
	const missing = 3
	for _, n := range c.Nodes {
		for range missing {
			if _, err := harness.Get(n, domain, "/read?path=/missing"); err == nil {
				t.Fatal("a missing file was served")
			}
		}
	}
	harness.Await(t, "the requests are counted", 10*time.Second, func() error {
		got, err := c.Client(t).Traffic(t.Context(), "shop", api.TrafficHour)
		if err == nil && (got.Total.Requests < 2*missing+2 || got.Total.ClientErrors != 2*missing) {
			err = fmt.Errorf("got %+v", got.Total)
		}
		return err
	})
	p.Press("shop")
	p.AwaitCondition("see the charts", "document.querySelector('.graph path.client-errors')?.getAttribute('d') && document.querySelector('.graph .marker').textContent === '#2'")

	p.Press("Services")
	p.Press("Settings of web")
	paste(p, "Memory", "64MiB")
	p.Press("Review changes")
	p.AwaitText("This change will be overwritten")
	p.Press("Apply changes")
	settled(3, "64MiB")

	p.Press("Run report now")
	p.AwaitText("report sent")
	p.AwaitText("succeeded")
	p.Press("shop")

	p.Press("Stop shop")
	p.Press("Stop project")
	p.Press("Start shop")
	p.AwaitText("#4 is live") // the form's redirect would replace the next page
	settled(4, "4 of 4 replicas serving")
	c.AwaitServing(t, domain, "/env?name=GREETING", "Ahoy")
	if problems := p.ConsoleErrors(); len(problems) > 0 {
		t.Errorf("the browser reported %q", problems)
	}
}
