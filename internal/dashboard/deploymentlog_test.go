package dashboard_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kontiki/fsm"
)

var cursorOf = regexp.MustCompile(`id="deployment-log" data-cursor="([^"]*)"`)

// An open page receives only new log lines, for as long as the log can grow.
func TestOpenPageReceivesOnlyNewLogLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		id := c.deploy(t, "shop", "")
		c.Must(t, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
		c.write("n1", "first line", "\x00\x01\x02\x03", strings.Repeat("long ", 500))
		page := func(query string) (string, string) {
			res, body := c.get(t, "/deployments/"+id+query)
			check(t, query, http.StatusOK, res, body)
			found := cursorOf.FindStringSubmatch(body)
			if found == nil {
				t.Fatalf("there is no cursor in\n%s", body)
			}
			return body, found[1]
		}
		body, cursor := page("")
		if !strings.Contains(body, "first line") || !strings.Contains(body, "binary, 4 bytes") || !strings.Contains(body, "more</summary>") || cursor == "" {
			t.Errorf("the page begins with the cursor %q and\n%s", cursor, body)
		}
		c.write("n1", "second line")
		if body, cursor = page("?cursor=" + cursor); !strings.Contains(body, "second line") || strings.Contains(body, "first line") {
			t.Errorf("from the cursor on there is\n%s", body)
		}
		c.Must(t, fsm.DeploymentCancel{ID: id})
		c.write("n1", "last line")
		if body, cursor = page("?cursor=" + cursor); !strings.Contains(body, "last line") || cursor == "end" {
			t.Errorf("just after its end the cursor is %q with\n%s", cursor, body)
		}
		time.Sleep(time.Minute)
		if _, cursor = page("?cursor=" + cursor); cursor != "end" {
			t.Errorf("a minute after its end the cursor is %q", cursor)
		}
		if body, _ = page("?cursor=end"); strings.Contains(body, "st line") {
			t.Errorf("after the end there is\n%s", body)
		}
		if body, _ = page(""); !strings.Contains(body, "first line") || !strings.Contains(body, "last line") {
			t.Errorf("the whole log is\n%s", body)
		}
	})
}

func TestAPhaseThatTakesLongerThanUsual(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		for i := range 3 {
			id := c.deploy(t, "shop", fmt.Sprint(i))
			c.Must(t, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
			time.Sleep(20 * time.Second)
			c.finish(t, id)
		}
		id := c.deploy(t, "shop", "slow")
		c.Must(t, fsm.DeploymentStart{ID: id, Builder: "n1", Targets: []string{"n1"}})
		for _, late := range []bool{false, true} {
			if _, body := c.get(t, "/deployments/"+id); strings.Contains(body, "usually 0:20") != late {
				t.Errorf("want the phase marked as slow: %t, in\n%s", late, body)
			}
			time.Sleep(time.Minute)
		}
	})
}
