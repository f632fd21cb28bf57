package compose

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/schema"

	"kontiki/fsm"
	"kontiki/internal/jobs/cron"
)

// triggersKey is the extension key that holds a job's triggers. A job has the same container settings as a service, so
// it is loaded as a service with this additional key.
const triggersKey = "x-kontiki-job-triggers"

// jobsAsServices moves the document's jobs to its services.
func (l *loader) jobsAsServices(d *document) error {
	jobs, ok := d.model["jobs"].(map[string]any)
	services, isMapping := d.model["services"].(map[string]any)
	if !ok || !isMapping && d.model["services"] != nil {
		return nil // schema validation reports an invalid type later
	}
	for _, name := range slices.Sorted(maps.Keys(jobs)) {
		from, to := keyPath{"jobs", name}, keyPath{"services", name}
		job, ok := jobs[name].(map[string]any)
		if !ok {
			l.fail(d.origins.find(from), referenceHint, "must be a mapping")
			return errReported
		}
		job[triggersKey] = map[string]any{}
		if triggers, ok := job["triggers"]; ok {
			job[triggersKey] = triggers
		}
		delete(job, "triggers")
		if _, taken := services[name]; taken {
			l.fail(d.origins.find(from), "rename the job or the service", "the job has the same name as a service")
			return errReported
		}
		put(&services, name, any(job))
		for id, o := range d.origins.moved(from, to) {
			o.job = true
			d.origins[id] = o
		}
		for i, p := range d.replaces {
			if len(p) >= 2 && p[0] == "jobs" && p[1] == name {
				if d.replaces[i] = to.with(p[2:]...); len(p) > 2 && p[2] == "triggers" {
					d.replaces[i][2] = triggersKey
				}
			}
		}
	}
	if delete(d.model, "jobs"); services != nil {
		d.model["services"] = services
	}
	return nil
}

// collides reports whether merging would turn a service into a job. An entry without an image or a build only overrides the job's settings.
func collides(job, service map[string]any) bool {
	return job[triggersKey] != nil && service[triggersKey] == nil && (service["image"] != nil || service["build"] != nil)
}

// serviceBecomesJob refuses a merge that would stop a live service. Otherwise it warns, because the entry may be meant to override the job's image.
func (l *loader) serviceBecomesJob(at origin, name string) error {
	if l.Existing != nil && l.Existing(name).Service {
		l.fail(at, "rename the job, or remove the service", "the job has the same name as a service")
		return errReported
	}
	l.warn(at, "%s is both a job and a service, and runs only as a job. Rename one of them, or move the service's settings under jobs", name)
	return nil
}

// validateJobs checks the jobs among the services against the specification's schema of a job.
func validateJobs(services map[string]any) error {
	jobs := map[string]any{}
	for name := range services {
		job := maps.Clone(child(services, name))
		triggers, ok := job[triggersKey]
		if !ok {
			continue
		}
		if m, ok := triggers.(map[string]any); ok && len(m) == 0 { // use a placeholder to pass validation: an earlier file may define the triggers
			triggers = map[string]any{"manual": true}
		}
		job["triggers"], jobs[name] = triggers, job
	}
	if len(jobs) == 0 {
		return nil
	}
	return schema.Validate(map[string]any{"jobs": jobs})
}

// triggers is the value of a job's triggers key.
type triggers struct {
	Manual   json.RawMessage   `json:"manual"` // a boolean, or a string if it comes from a variable
	Schedule []json.RawMessage `json:"schedule"`
}

func (s *service) isJob() bool {
	_, ok := s.in.Extensions[triggersKey]
	return ok
}

// job converts the triggers and settings of a job. For a regular service, it rejects the settings that apply only to
// jobs.
func (s *service) job() {
	for _, d := range s.out.DependsOn {
		if s.service(d.Service).isJob() {
			s.fail(s.at("depends_on"), "list only services in depends_on; to run steps in sequence, put them in one job", "cannot depend on %s, because it is a job", d.Service)
		}
	}
	if !s.isJob() {
		if s.settings.Timeout != 0 || s.settings.Retries != 0 {
			s.fail(s.at(extension), `move the service under the top-level "jobs" key, or remove this key`, `"timeout" and "retries" only apply to jobs`)
		}
		return
	}
	if len(s.in.Ports) > 0 {
		s.fail(s.at("ports"), removeIt, "not supported: a job cannot publish ports")
	}
	job := fsm.JobSpec{Name: s.in.Name, Timeout: s.settings.Timeout, Retries: s.settings.Retries}
	var in triggers
	text, err := json.Marshal(s.in.Extensions[triggersKey])
	if err != nil || json.Unmarshal(text, &in) != nil || in.Manual == nil && in.Schedule == nil {
		s.fail(s.at("triggers"), `add triggers: {schedule: ["0 3 * * *"]}, or triggers: {manual: true}`, "a job requires a trigger")
		return
	}
	if in.Manual != nil {
		manual, err := strconv.ParseBool(strings.Trim(string(in.Manual), `"`))
		if job.NoManual = !manual; err != nil {
			s.fail(s.at("triggers", "manual"), "use true or false", "invalid value %s", in.Manual)
			return
		}
	}
	for i, raw := range in.Schedule {
		var schedule fsm.JobSchedule
		if json.Unmarshal(raw, &schedule.Cron) != nil {
			_ = json.Unmarshal(raw, &schedule) // the schema has checked its form
		}
		if _, err := cron.Parse(schedule); err != nil {
			message, hint := hintOf(err)
			s.fail(s.at("triggers", "schedule", strconv.Itoa(i)), hint, "%s", message)
		}
		job.Schedules = append(job.Schedules, schedule)
	}
	s.spec.Jobs = []fsm.JobSpec{job}
}

// describeJob says when a job runs.
func describeJob(job fsm.JobSpec) string {
	if len(job.Schedules) == 0 {
		return "job, started manually"
	}
	var all []string
	for _, s := range job.Schedules {
		all = append(all, s.String())
	}
	return "job, runs on the schedule " + strings.Join(all, " and ")
}
