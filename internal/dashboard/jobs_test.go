package dashboard_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"kontiki/fsm"
	"kontiki/internal/logs"
)

// withReportJob adds a nightly job to the services.
func withReportJob(services []fsm.Service) []fsm.Service {
	job := shopServices(1, 1)[1]
	job.Name, job.DependsOn = "report", nil
	job.Spec.Jobs = []fsm.JobSpec{{Name: "report", Command: []string{"echo", hostile}, Schedules: []fsm.JobSchedule{{Cron: "0 3 * * *"}}}}
	return []fsm.Service{services[0], services[1], job, services[2]}
}

// finishRun runs the job's pending run on its node, with one line of output.
func (c *cluster) finishRun(t *testing.T, status fsm.JobRunStatus, message, output string) {
	t.Helper()
	ref, r := fsm.JobRef{Project: "shop", Job: "report"}, c.State().Job("shop", "report").Unfinished()
	c.Must(t, fsm.JobClaim{JobRef: ref, ID: r.ID, Node: r.Node, Deployment: r.Deployment, Container: "c1"},
		fsm.JobReport{JobRef: ref, ID: r.ID, Node: r.Node, Container: "c1", Status: status, Message: message})
	c.lines = append(c.lines, logs.NodeLine{At: fsm.Now(), Node: r.Node, Line: output, Stream: r.ID, Place: "1"})
}

func TestJobsOnTheProjectPage(t *testing.T) {
	c := newServicesCluster(t)
	c.n2Responds = true
	c.deployShop(t, withReportJob(shopServices(1, 1)))
	const project, page = "/projects/shop", "/projects/shop/jobs/report"
	deployer, viewer := c.cookie(t, c.tokenFor(t, fsm.Deployer)), c.as(t, fsm.Grant{Role: fsm.Viewer, Projects: []string{"shop"}})
	text := c.text(t, viewer, project)
	wantText(t, project, text, "report 0 3 * * * UTC", "03:00 UTC no runs yet")
	wantNoText(t, project, text, "Run now", "report completed")
	wantText(t, page, c.text(t, viewer, page), "requires the deployer role", "No runs yet.")
	res, body := c.postForm(t, viewer, page+"/run", nil)
	check(t, "a viewer's run", http.StatusForbidden, res, body)

	res, body = c.submit(t, deployer, project, page+"/run", nil)
	wantRedirect(t, "run now", res, body, page+"?run=1")
	c.finishRun(t, fsm.JobFailed, "exited with code 3 "+hostile, "no such table "+hostile)
	res, body = c.get(t, page)
	check(t, page, http.StatusOK, res, body)
	wantText(t, page, shown(t, page, body), "Exited with code 3 "+hostile, "no such table "+hostile)

	res, body = c.submit(t, deployer, page, page+"/run", nil)
	wantRedirect(t, "run again", res, body, page+"?run=2")
	res, body = c.submit(t, deployer, page, page+"/cancel", nil)
	wantRedirect(t, "cancel", res, body, page+"?run=2")
	wantText(t, page, c.text(t, viewer, page), "Run 2 cancelled", "Run 1 failed")
	for _, path := range []string{page + "?run=3", project + "/jobs/other"} {
		res, body = c.get(t, path)
		check(t, path, http.StatusNotFound, res, body)
	}
}

func TestStopAndStartAJob(t *testing.T) {
	c := newServicesCluster(t)
	c.deployShop(t, withReportJob(shopServices(1, 1)))
	const page = "/projects/shop"
	deployer := c.cookie(t, c.tokenFor(t, fsm.Deployer))
	wantNoText(t, "a viewer", c.text(t, c.cookie(t, c.tokenFor(t, fsm.Viewer)), page), "Stop job")
	wantText(t, page, c.text(t, deployer, page), "Run now Stop job")

	res, body := c.postForm(t, deployer, page+"/stop", url.Values{"service": {"report"}})
	wantRedirect(t, "stop", res, body, page)
	wantText(t, "a stopped job", c.text(t, deployer, page), "UTC stopped no runs yet History Start job", "3 of 3 replicas serving")
	res, body = c.submit(t, deployer, page, page+"/start", nil)
	wantRedirect(t, "start", res, body, page)
	wantText(t, "a started job", c.text(t, deployer, page), "03:00 UTC no runs yet")
}

func TestJobWithTheNameOfAServiceHasNoStopButton(t *testing.T) {
	for name, canStop := range map[string]bool{"cleanup": true, "web": false, "shop": false} {
		c := newServicesCluster(t)
		spec := fsm.DefaultSpec()
		spec.Jobs = []fsm.JobSpec{{Name: name, Command: []string{"true"}}}
		c.DeployImage(t, "shop", "n1", spec)
		if text := c.text(t, c.signIn(t), "/projects/shop"); strings.Contains(text, "Stop job") != canStop || !strings.Contains(text, "Run now") {
			t.Errorf("job %s is shown as\n%s", name, text)
		}
	}
}
