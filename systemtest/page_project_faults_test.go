//go:build faults

package systemtest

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
func (p *person) paste(field, text string) {
	p.t.Helper()
	at := byName(field, "input,textarea")
	p.does("focus "+field, chromedp.Click(at))
	asks[bool](p, string(at)+".select() === undefined")
	if _, err := chromedp.Call(p.tab, input.InsertText, input.InsertTextParams{Text: text}); err != nil {
		p.t.Fatalf("paste into %s: %v", field, err)
	}
}

// A user goes from an empty cluster to a scaled Compose application with a domain, and operates it, in the browser alone.
func TestSystemDashboardOperatesAComposeApplication(t *testing.T) {
	t.Parallel()
	if !inNamespace(t) {
		return
	}
	engine := new(dockertest.Namespace).StartEngine(t, "").Host
	if err := os.Setenv("DOCKER_HOST", engine); err != nil { // t.Setenv rejects parallel tests, but this process runs no other test
		t.Fatal(err)
	}
	registry := dockertest.NewRegistry(t)
	registry.Push(t, "team/app", "1", dockertest.Image{Ports: []string{"8080/tcp"}})
	dns, err := testca.ServeDNS()
	if err != nil {
		t.Fatal(err)
	}
	defer dns.Close()
	c := startCluster(t, 2, options{engines: []string{engine, engine}, autoEngine: true, settings: map[string]any{"resolver": dns.Addr, "sources": map[string]any{"private": true}}})
	const domain = "shop.example.org"
	p := newPerson(t, c.nodes[0].api)
	// settled waits for the project page to show a live deployment. Until then, its buttons may be replaced.
	settled := func(number int, text string) {
		t.Helper()
		p.finds("see "+text, fmt.Sprintf("(text => text.includes('#%d is live') && text.includes(%s))(document.body.innerText) && !document.querySelector('.in-progress')", number, quoted(text)))
	}

	p.signIn(c.token)
	p.press("Deploy")
	p.press("Compose file")
	p.fill("Project", "shop")
	p.paste("compose.yaml", fmt.Sprintf(pastedCompose, registry.Host+"/team/app:1"))
	p.sees("service web: image")
	p.fill("GREETING", "Ahoy")
	p.press("Deploy #1")
	p.finds("see the deployment", "location.pathname.startsWith('/deployments/')")
	p.press("shop")
	settled(1, "2 of 2 replicas serving")

	p.press("Scale web")
	p.paste("Replicas of web", "3")
	p.press("Review changes")
	p.sees("scale service web from 1 replica to 3 replicas")
	p.press("Apply changes")
	settled(2, "4 of 4 replicas serving")

	p.fill("Domain", domain)
	p.press("Add domain")
	p.sees("Waiting for DNS")
	address := asks[string](p, "document.querySelector('[data-label=Value] code').firstChild.textContent")
	if net.ParseIP(address) == nil {
		t.Fatalf("the record points to %q", address)
	}
	dns.Lead(domain, address)
	p.sees("DNS configured")
	c.serves(t, domain, "/env?name=GREETING", "Ahoy")

	// Requests to both nodes are summed, and a relayed request counts once.
	const missing = 3
	for _, n := range c.nodes {
		for range missing {
			if _, err := get(n, domain, "/read?path=/missing"); err == nil {
				t.Fatal("a missing file was served")
			}
		}
	}
	await(t, "the requests are counted", 10*time.Second, func() error {
		got, err := c.client(t).Traffic(t.Context(), "shop", api.TrafficHour)
		if err == nil && (got.Total.Requests < 2*missing+2 || got.Total.ClientErrors != 2*missing) {
			err = fmt.Errorf("got %+v", got.Total)
		}
		return err
	})
	p.press("shop")
	p.finds("see the charts", "document.querySelector('.graph path.client-errors')?.getAttribute('d') && document.querySelector('.graph .marker').textContent === '#2'")

	p.press("Settings of web")
	p.paste("Memory", "64MiB")
	p.press("Review changes")
	p.sees("This change will be overwritten")
	p.press("Apply changes")
	settled(3, "64MiB")

	p.press("Run report now")
	p.sees("report sent")
	p.sees("succeeded")
	p.press("shop")

	p.press("Stop shop")
	p.press("Stop project")
	p.press("Start shop")
	settled(4, "4 of 4 replicas serving")
	c.serves(t, domain, "/env?name=GREETING", "Ahoy")
	if problems := p.complaints(); len(problems) > 0 {
		t.Errorf("the browser reported %q", problems)
	}
}
