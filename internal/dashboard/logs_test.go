package dashboard_test

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"kontiki/api"
	"kontiki/fsm"
	"kontiki/internal/logs"
)

func TestSearchMatchInALongLineIsVisible(t *testing.T) {
	c := newCluster(t)
	c.fill(t)
	c.write("n1", strings.Repeat("खोज ", 20000)+"needle"+strings.Repeat(" after", 100))
	_, body := c.get(t, "/projects/shop/logs?q=NEEDLE")
	if strings.Count(body, "<mark>needle</mark>") != 1 || len(body) > 60_000 || !strings.Contains(body, "Download the log to see it") || strings.Contains(body, "\uFFFD") {
		t.Errorf("a page of %d bytes:\n%.3000s", len(body), body)
	}
	if _, body := c.get(t, "/projects/shop/logs"); strings.Contains(body, "needle") || len(body) > 100_000 {
		t.Errorf("without a search the page has %d bytes", len(body))
	}
}

func TestLogFilters(t *testing.T) {
	c := newCluster(t)
	first := c.image(t, "shop")
	at := fsm.Now()
	for i, l := range []api.LogLine{{Node: "n1", Line: "of a container"}, {Node: "n1", Line: "info of a build", Phase: fsm.PhaseBuilding, Attempt: 1}} {
		l.At, l.Deployment = at, first
		c.lines = append(c.lines, logs.NodeLine{LogLine: l, Stream: "a", Place: string(rune('a' + i))})
	}
	for query, want := range map[string][2]bool{"": {true, true}, "by=builds": {false, true}, "node=n1": {true, true}, "node=n2": {}, "version=" + first: {true, true}} {
		res, body := c.get(t, "/projects/shop/logs?"+query)
		check(t, query, http.StatusOK, res, body)
		if got := [2]bool{strings.Contains(body, "of a container"), strings.Contains(body, "of a build")}; got != want {
			t.Errorf("%q has the lines of the container and of the build: %v, want %v", query, got, want)
		}
		if _, text := c.get(t, "/projects/shop/log.txt?"+query); strings.Contains(text, "of a container") != want[0] {
			t.Errorf("%q: the download is\n%s", query, text)
		}
	}
	_, body := c.get(t, "/projects/shop/logs?by=containers&version="+first)
	if !strings.Contains(body, "kontiki logs "+first+" --since 1h --no-build --follow") || !strings.Contains(body, `<option value="`+first+`" selected>#1`) {
		t.Errorf("the page is\n%s", body)
	}
	res, body := c.get(t, "/projects/shop/logs?version="+fsm.NewID())
	check(t, "another version", http.StatusNotFound, res, body)
}

func TestLogsOfAnUnreachableNodeArriveLater(t *testing.T) {
	c := newCluster(t)
	c.image(t, "shop")
	c.write("n1", "of n1")
	c.lines = append(c.lines, logs.NodeLine{At: fsm.Now(), Node: "n2", Line: "of n2", Stream: "b", Place: "1"})
	_, body := c.get(t, "/projects/shop/logs")
	cursor := regexp.MustCompile(`data-cursor="([^"]+)"`).FindStringSubmatch(body)
	if cursor == nil || !strings.Contains(body, "of n1") || strings.Contains(body, "of n2") || !strings.Contains(body, "n2 is unreachable") {
		t.Fatalf("while n2 is away the log is\n%s", body)
	}
	c.n2Responds = true
	c.Must(t, fsm.NodeStatus{ID: "n2", State: fsm.NodeReady, Reason: "it answers"})
	_, body = c.get(t, "/projects/shop/logs?cursor="+cursor[1])
	if strings.Contains(body, "of n1") || !strings.Contains(body, "of n2") || strings.Contains(body, "cannot be asked") {
		t.Errorf("what follows is\n%s", body)
	}
}
