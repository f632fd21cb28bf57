package dashboard

import (
	"cmp"
	"strings"
)

// settingText is how a form presents a setting.
type settingText struct {
	label, help, example string // help replaces the setting's description, which is written for the CLI
	advanced             bool   // the field is collapsed by default
}

// groupIntros describes the groups of settings by name.
var groupIntros = map[string]string{
	"addresses":    "Where visitors reach your projects and the dashboard.",
	"certificates": "Automatic HTTPS certificates from Let's Encrypt or another ACME CA.",
	"deployments":  "How deployments are queued, retried and kept.",
	"limits":       "How long each phase of a deployment may take. Enter durations such as 30s, 10m or 1h.",
	"nodes":        "How quickly the cluster reacts to a node failure.",
	"alerts":       "The thresholds at which alerts fire.",
	"mail":         "The SMTP server that sends email notifications.",
	backupsGroup:   "Scheduled backups require an interval, a destination and an encryption key.",
}

// settingTexts holds the presentation of settings by name.
var settingTexts = map[string]settingText{
	"base_domain":             {label: "Base domain", example: "apps.example.org"},
	"api_domain":              {label: "Dashboard and API domain", example: "kontiki.example.org"},
	"public_addresses":        {label: "Public addresses", example: "203.0.113.10, 203.0.113.11"},
	"https_port":              {label: "HTTPS port", example: "443", advanced: true},
	"network_pool":            {label: "Network address pool", advanced: true},
	"isolate_projects":        {label: "Isolate new projects", help: "Gives each new single-container project its own network. Projects on the shared Docker bridge stay there."},
	"protect_old_deployments": {label: "Protect old deployments", help: "Recommended. Otherwise any visitor can guess an old deployment's address, and start its code with its variables."},
	"build_memory":            {label: "Build memory limit", help: "For each build step. The default is half of the node's memory, and at least 2GiB.", example: "4GiB"},
	"default_memory":          {label: "Default memory limit", help: "For services that set no limit, from their next deployment.", example: "1GiB"},
	"default_cpus":            {label: "Default CPU limit", help: "For services that set no limit, from their next deployment.", example: "0.5"},
	"reveal_variables":        {label: "Allow revealing variables", help: "Operators can read the value of a variable. Each request is recorded in the audit log."},
	"resolver":                {label: "DNS resolver", advanced: true},

	"acme_email":      {label: "Contact email", example: "admin@example.org"},
	"dns_credential":  {label: "DNS credential", help: "Name of a Cloudflare, Route 53 or RFC 2136 credential. Required for wildcard certificates."},
	"acme_directory":  {label: "ACME directory URL", help: "Only needed for a CA other than Let's Encrypt.", advanced: true},
	"acme_ca":         {label: "ACME root certificate", advanced: true},
	"acme_credential": {label: "External account binding", help: "Name of an ACME credential, for CAs that require external account binding.", advanced: true},

	"queue":           {label: "Queued deployments", help: "What to do when a project has several deployments waiting."},
	"builds":          {label: "Concurrent builds"},
	"keep":            {label: "Deployments to keep"},
	"keep_logs":       {label: "Log retention", help: "How long to keep the logs of failed deployments and removed containers. Enter 0s to keep logs until their deployment is deleted."},
	"on_demand":       {label: "Start old deployments on demand", help: "Start an old deployment's container when its URL is requested. If disabled, the URL returns 404."},
	"wanted_idle":     {label: "Idle timeout for on-demand deployments"},
	"max_attempts":    {label: "Maximum attempts per deployment step", advanced: true},
	"retry_backoff":   {label: "Retry delay", advanced: true},
	"sources.local":   {label: "Local git repositories", help: "Allow deployments from repositories on a node's disk.", advanced: true},
	"sources.private": {label: "Git servers on private networks", help: "Allow git servers at loopback and private addresses.", advanced: true},
	"sources.limit":   {label: "Maximum clone size", help: "In bytes, or with a unit, such as 2GiB.", advanced: true},

	"stuck": {label: "Mark a deployment as stuck after"},

	"node_away": {label: "Mark an unreachable node as away after"},
	"node_lost": {label: "Mark an unreachable node as lost after"},
	"full_pass": {label: "Reconciliation interval"},
	"deep_pass": {label: "File integrity check interval"},

	"alerts.disk_low":        {label: "Low disk space threshold (%)", help: "Warn when free space is less than both this percentage and the size threshold."},
	"alerts.disk_low_bytes":  {label: "Low disk space threshold (size)", help: "In bytes, or with a unit, such as 10GiB."},
	"alerts.disk_full":       {label: "Critical disk space threshold (%)", help: "Raise a critical alert when free space is less than both this percentage and the size threshold."},
	"alerts.disk_full_bytes": {label: "Critical disk space threshold (size)", help: "In bytes, or with a unit, such as 1GiB."},
	"alerts.restarts":        {label: "Crash loop restart threshold", help: "Alert if a container restarts this many times within the window below."},
	"alerts.restarts_within": {label: "Crash loop window", help: "The period in which container restarts are counted to detect a crash loop."},
	"alerts.hold":            {label: "Notification delay"},
	"alerts.behind":          {label: "Replication lag threshold", advanced: true},
	"alerts.slow_write":      {label: "Slow disk write threshold", advanced: true},
	"alerts.long_drain":      {label: "Alert if a node drain takes longer than", advanced: true},
	"alerts.repair_attempts": {label: "Failed repair attempts before an alert", advanced: true},

	"mail_server":     {label: "SMTP server", example: "mail.example.org:587"},
	"mail_from":       {label: "From address", example: "kontiki@example.org"},
	"mail_credential": {label: "SMTP credential", help: "Name of the SMTP credential, if the server requires authentication."},

	"backup_every":      {label: "Interval", help: "From 10m to 720h. Leave empty for no schedule.", example: "24h"},
	"backup_at":         {label: "Start time (UTC)", help: "If empty, the first scheduled backup starts immediately.", example: "02:30"},
	"backup_keep":       {label: "Backups to keep", help: "If you lower this number, older backups are deleted immediately.", example: "7"},
	"backup_to":         {label: "Destination", help: "A directory that exists on every node, such as a network mount, or s3://bucket/prefix.", example: "/mnt/backups/kontiki"},
	"backup_recipients": {label: "Encryption keys", help: "Comma-separated age public keys. If you have none, select Generate key.", example: "age1…"},
	"backup_volumes":    {label: "Include volumes", help: "Containers are paused while their volumes are backed up."},
	"backup_images":     {label: "Include images", help: "Includes the images from registries, so that a restore needs no registry."},
	"snapshots_to":      {label: "Snapshot destination", help: "An S3 location for copies of volume snapshots. Leave empty to keep snapshots only on the nodes.", example: "s3://bucket/snapshots"},
	"backup_credential": {label: "S3 credential", help: "Name of an S3 credential. Required if a destination is a bucket."},
	"backup_endpoint":   {label: "S3 endpoint", help: "Leave empty to connect over HTTPS to the host stored in the S3 credential."},
}

// optionLabels holds the labels of the values that a setting can be set to.
var optionLabels = map[string]string{"true": "Enabled", "false": "Disabled", "on": "Enabled", "off": "Disabled", "latest": "Deploy only the latest", "all": "Deploy all in order"}

// textOf returns the presentation of a setting. A setting without an entry is labelled with its name.
func textOf(name, about string) settingText {
	if phase, ok := strings.CutPrefix(name, "deadlines."); ok {
		return settingText{label: capitalize(words(phase)) + " timeout"}
	}
	if phase, ok := strings.CutPrefix(name, "stuck_phases."); ok {
		return settingText{label: capitalize(words(phase)) + ": stuck after", advanced: true}
	}
	t := settingTexts[name]
	t.label, t.help = cmp.Or(t.label, capitalize(words(name))), cmp.Or(t.help, sentence(about))
	return t
}
