package httpapi

import (
	"encoding/json"
	"reflect"
	"strings"

	"kontiki/api"
	"kontiki/errs"
	"kontiki/fsm"
	"kontiki/inventory"
)

// shape holds the types of a route's JSON request and response. A type is nil if there is no body or it has no fixed
// form.
type shape struct{ in, out reflect.Type }

func of[T any]() reflect.Type { return reflect.TypeFor[T]() }

// shapes maps each route's method and path to its shape.
var shapes = map[string]shape{
	"GET /api/projects/:project/jobs":                           {out: of[api.Jobs]()},
	"GET /api/projects/:project/jobs/:job":                      {out: of[api.Job]()},
	"POST /api/projects/:project/jobs/:job/runs":                {out: of[fsm.JobRun]()},
	"POST /api/projects/:project/jobs/:job/runs/:number/cancel": {out: of[api.Job]()},

	"GET /healthz": {out: of[api.Health]()}, "GET /readyz": {out: of[api.Health]()}, "GET /api/version": {out: of[api.Version]()},
	"POST /api/backup":                        {in: of[api.Backup]()},
	"GET /api/backups":                        {out: of[api.Backups]()},
	"POST /api/backups":                       {out: of[fsm.Backup]()},
	"GET /api/me":                             {out: of[api.Me]()},
	"POST /api/sessions":                      {of[api.SignIn](), of[api.SignedIn]()},
	"POST /api/sessions/token":                {out: of[api.SignedIn]()},
	"GET /api/sessions":                       {out: of[api.Page[api.Session]]()},
	"POST /api/password":                      {in: of[api.PasswordSet]()},
	"POST /api/totp/key":                      {out: of[api.TOTPKey]()},
	"POST /api/totp":                          {of[api.TOTPEnable](), of[api.RecoveryCodes]()},
	"POST /api/totp/recovery-codes":           {of[api.TOTPConfirm](), of[api.RecoveryCodes]()},
	"POST /api/totp/disable":                  {in: of[api.TOTPConfirm]()},
	"GET /api/sso":                            {out: of[fsm.SSO]()},
	"PATCH /api/sso":                          {of[api.SSOSet](), of[fsm.SSO]()},
	"GET /api/sso/status":                     {out: of[api.SSOStatus]()},
	"POST /api/sso/authorizations":            {out: of[api.SSOAuthorization]()},
	"POST /api/sessions/sso":                  {of[api.SSOCallback](), of[api.SignedIn]()},
	"GET /api/users":                          {out: of[api.Page[fsm.User]]()},
	"POST /api/users":                         {of[api.UserAdd](), of[api.Invited]()},
	"PATCH /api/users/:name":                  {of[api.UserSet](), of[fsm.User]()},
	"POST /api/users/:name/invite":            {out: of[api.Invited]()},
	"POST /api/cluster/join":                  {of[api.JoinRequest](), of[api.JoinAnswer]()},
	"GET /api/projects":                       {out: of[api.Page[fsm.Project]]()},
	"POST /api/projects":                      {of[api.ProjectCreate](), of[fsm.Project]()},
	"GET /api/projects/:project":              {out: of[api.Project]()},
	"PATCH /api/projects/:project":            {of[api.ProjectUpdate](), of[fsm.Project]()},
	"GET /api/projects/:project/plan":         {out: of[api.Plan]()},
	"POST /api/projects/:project/plan":        {of[api.PlanRequest](), of[api.Plan]()},
	"GET /api/projects/:project/deployments":  {out: of[api.Page[fsm.Deployment]]()},
	"POST /api/projects/:project/deployments": {of[api.Deploy](), of[api.QueuedDeployment]()},
	"GET /api/projects/:project/rollback":     {out: of[api.RollbackPlan]()},
	"POST /api/projects/:project/rollback":    {of[api.Rollback](), of[api.QueuedDeployment]()},
	"GET /api/projects/:project/logs":         {out: of[api.ProjectLogs]()},
	"GET /api/projects/:project/env":          {out: of[api.EnvNames]()},
	"PATCH /api/projects/:project/env":        {of[api.EnvChange](), of[api.EnvNames]()},
	"GET /api/projects/:project/hook":         {out: of[api.Hook]()},
	"PUT /api/projects/:project/hook":         {of[api.HookSet](), of[api.HookCreated]()},
	"POST /hooks/:project":                    {out: of[api.HookAnswer]()}, // the git server defines the request format
	"GET /api/deployments":                    {out: of[api.Page[fsm.Deployment]]()},
	"GET /api/deployments/:id":                {out: of[api.PastDeployment]()},
	"POST /api/deployments/:id/cancel":        {out: of[fsm.Deployment]()},
	"GET /api/deployments/:id/logs":           {out: of[api.Logs]()},
	"GET /api/cluster":                        {out: of[api.ClusterStatus]()},
	"GET /api/cluster/peers":                  {out: of[api.Page[api.Peer]]()},
	"GET /api/cluster/peers/:id/removal":      {out: of[api.PeerRemoval]()},
	"DELETE /api/cluster/peers/:id":           {out: of[api.PeerRemoval]()},
	"POST /api/cluster/peers/:id/removals":    {of[api.RemovalsConfirm](), of[api.RemovalsConfirm]()},
	"GET /api/cluster/hashes":                 {out: of[api.Hashes]()},
	"GET /api/cluster/upgrade":                {out: of[api.Upgrade]()},
	"POST /api/cluster/upgrade":               {out: of[api.Upgrade]()},
	"POST /api/cluster/join-tokens":           {of[api.JoinTokenCreate](), of[api.JoinTokenCreated]()},
	"GET /api/cluster/settings":               {out: of[fsm.Settings]()},
	"PATCH /api/cluster/settings":             {of[settingsChange](), of[fsm.Settings]()},
	"GET /api/tokens":                         {out: of[api.Page[fsm.Token]]()},
	"POST /api/tokens":                        {of[api.TokenCreate](), of[api.TokenCreated]()},
	"GET /api/alerts":                         {out: of[api.Alerts]()},
	"PUT /api/alerts/silences":                {of[api.SilenceSet](), of[fsm.Silence]()},
	"GET /api/repairs":                        {out: of[api.Page[fsm.Repair]]()},
	"GET /api/audit":                          {out: of[api.Page[fsm.Audit]]()},
	"GET /api/credentials":                    {out: of[api.Page[fsm.Credential]]()},
	"GET /api/credentials/:name":              {out: of[fsm.Credential]()},
	"PUT /api/credentials/:name":              {of[api.CredentialSet](), of[fsm.Credential]()},
	"PATCH /api/credentials/:name":            {of[api.CredentialAllow](), of[fsm.Credential]()},
	"GET /api/channels":                       {out: of[api.Page[api.Channel]]()},
	"GET /api/channels/:name":                 {out: of[api.Channel]()},
	"PUT /api/channels/:name":                 {of[api.ChannelSet](), of[api.ChannelSaved]()},
	"POST /api/channels/:name/test":           {out: of[api.ChannelTest]()},
	"GET /api/certificates":                   {out: of[api.Page[api.Certificate]]()},
	"GET /api/certificates/:name":             {out: of[api.Certificate]()},
	"PUT /api/certificates/:name":             {of[api.CertificateSet](), of[api.Certificate]()},
	"PUT /api/projects/:project/maintenance":  {of[api.MaintenanceSet](), of[fsm.Project]()},
	"POST /api/secrets/rotate":                {out: of[api.SecretsRotated]()},
	"GET /api/authority":                      {out: of[api.Authority]()},
	"POST /api/authority":                     {out: of[api.Authority]()},
	"GET /api/fence":                          {out: of[api.Fencing]()},
	"POST /api/fence/lift":                    {out: of[api.Fencing]()},
	"POST /api/fence/former/:id/forget":       {out: of[api.Fencing]()},
	"GET /api/gc":                             {out: of[api.Garbage]()},
	"POST /api/gc":                            {out: of[api.Garbage]()},
	"GET /api/monitoring/health":              {out: of[api.MonitoringHealth]()},
	"GET /api/monitoring/stats":               {out: of[api.Stats]()},
	"GET /api/monitoring/usage":               {out: of[api.Usage]()},
	"GET /api/projects/:project/traffic":      {out: of[api.Traffic]()},
	"GET /api/projects/:project/dns":          {out: of[api.DNSChecks]()},
	"POST /api/monitoring/reconcile/trigger":  {out: of[api.Pass]()},
	"GET /api/monitoring/deployments/stuck":   {out: of[api.StuckDeployments]()},
	"PUT /api/nodes/:id/log-level":            {of[api.LogLevel](), of[api.LogLevel]()},
	"GET /api/cluster/peers/:id/impact":       {out: of[api.NodeImpact]()},
	"GET /api/cluster/peers/:id/drain":        {out: of[api.DrainPlan]()},
	"POST /api/cluster/peers/:id/drain":       {out: of[fsm.Node]()},
	"POST /api/cluster/peers/:id/undrain":     {out: of[fsm.Node]()},
	"GET /api/mirror":                         {out: of[api.MirrorStatus]()},
	"POST /api/mirror/verify":                 {out: of[api.MirrorVerification]()},
	"POST /api/mirror/rebuild":                {out: of[api.MirrorRebuilt]()},

	"GET /api/projects/:project/previews":                        {out: of[api.Previews]()},
	"PUT /api/projects/:project/previews":                        {of[fsm.PreviewSettings](), of[api.Previews]()},
	"GET /api/projects/:project/previews/env":                    {out: of[api.EnvNames]()},
	"PATCH /api/projects/:project/previews/env":                  {of[api.EnvChange](), of[api.EnvNames]()},
	"POST /api/projects/:project/pull-requests/:number/approve":  {of[api.PreviewCommit](), of[api.PullRequest]()},
	"POST /api/projects/:project/pull-requests/:number/redeploy": {of[api.PreviewCommit](), of[api.PullRequest]()},

	"GET /api/projects/:project/chunks":         {out: of[api.Chunks]()},
	"GET /api/projects/:project/volumes":        {out: of[api.Volumes]()},
	"GET /api/volumes":                          {out: of[api.Volumes]()},
	"GET /api/replicas":                         {out: of[api.Replicas]()},
	"POST /api/projects/:project/restart":       {of[api.ServiceSelection](), of[api.QueuedDeployment]()},
	"POST /api/projects/:project/stop":          {of[api.ServiceSelection](), of[fsm.Project]()},
	"POST /api/projects/:project/start":         {of[api.ServiceSelection](), of[api.QueuedDeployment]()},
	"PATCH /api/projects/:project/services":     {of[api.UpdateServices](), of[api.QueuedDeployment]()},
	"POST /api/projects/:project/services/plan": {of[api.UpdateServices](), of[api.Plan]()},

	"GET /api/cluster/peers/:id/failover":                   {out: of[api.FailoverPlans]()},
	"POST /api/projects/:project/failover":                  {of[api.StartFailover](), of[fsm.Failover]()},
	"GET /api/projects/:project/snapshots":                  {out: of[api.Snapshots]()},
	"POST /api/projects/:project/snapshots":                 {of[api.CreateSnapshot](), of[api.Snapshots]()},
	"POST /api/projects/:project/snapshots/:number/restore": {of[api.RestoreSnapshot](), of[api.Snapshots]()},
	"POST /api/projects/:project/snapshots/:number/export":  {in: of[api.ExportVolume]()},
	"POST /api/projects/:project/volumes/import":            {out: of[api.Snapshots]()},
	"POST /api/projects/:project/volumes/cancel-restore":    {out: of[api.Snapshots]()},
	"POST /api/projects/:project/restore":                   {out: of[api.ImportedProject]()},
	"POST /api/snapshots/import":                            {of[api.ImportSnapshots](), of[api.ImportedSnapshots]()},
	"GET /api/projects/:project/volumes/move":               {out: of[api.VolumeMove]()},
	"POST /api/projects/:project/volumes/move":              {of[api.MoveVolumes](), of[api.VolumeMove]()},
	"POST /api/projects/:project/volumes/delete-stale":      {of[api.VolumeDeleteStale](), of[api.Volumes]()},
	"GET /api/projects/:project/volumes/delete":             {out: of[api.VolumeDeletePlan]()},
	"POST /api/projects/:project/volumes/delete":            {of[api.VolumeDelete](), of[api.Volumes]()},
	"GET /api/trash": {out: of[api.Trash]()},
	"POST /api/projects/:project/trash/restore":         {of[api.TrashRestore](), of[api.Volumes]()},
	"POST /api/projects/:project/trash/:entry/export":   {},
	"DELETE /api/projects/:project/trash/:entry":        {out: of[api.Trash]()},
	"POST /api/projects/:project/volumes/restore":       {out: of[api.Volumes]()},
	"POST /api/projects/:project/volumes/adopt":         {of[api.VolumeAdopt](), of[api.Volumes]()},
	"POST /api/projects/:project/volumes/accept-empty":  {of[api.VolumeAcceptEmpty](), of[api.Volumes]()},
	"POST /api/projects/:project/host-rights/grant":     {of[api.HostRight](), of[fsm.Project]()},
	"POST /api/projects/:project/host-rights/revoke":    {of[api.HostRight](), of[fsm.Project]()},
	"POST /api/projects/:project/volumes/accept-change": {of[api.VolumeAcceptChange](), of[api.Volumes]()},
}

// schemas generates JSON schemas that match the output of encoding/json. Named types become reusable components.
type schemas map[string]any

var own = map[reflect.Type]any{
	of[fsm.Time]():        map[string]any{"type": []string{"string", "null"}, "format": "date-time"},
	of[fsm.Millis]():      map[string]any{"type": "string", "description": "A duration such as 1m30s."},
	of[fsm.Replicas]():    map[string]any{"type": []string{"integer", "string"}, "description": "The number of replicas: an integer, \"all\" or \"auto\"."},
	of[json.RawMessage](): map[string]any{},
	of[errs.Code]():       map[string]any{"type": "string"},
}

// of returns the schema of a type.
func (s schemas) of(t reflect.Type) map[string]any {
	if known, ok := own[t]; ok {
		return known.(map[string]any)
	}
	switch t.Kind() {
	case reflect.Pointer:
		return map[string]any{"anyOf": []any{s.of(t.Elem()), map[string]any{"type": "null"}}}
	case reflect.Struct:
		return s.named(t)
	case reflect.Map:
		return map[string]any{"type": []string{"object", "null"}, "additionalProperties": s.of(t.Elem())}
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 {
			return map[string]any{"type": []string{"string", "null"}, "contentEncoding": "base64"}
		}
		return map[string]any{"type": []string{"array", "null"}, "items": s.of(t.Elem())}
	case reflect.String:
		return map[string]any{"type": "string"}
	case reflect.Bool:
		return map[string]any{"type": "boolean"}
	case reflect.Float32, reflect.Float64:
		return map[string]any{"type": "number"}
	case reflect.Interface:
		return map[string]any{}
	}
	return map[string]any{"type": "integer"}
}

// named returns a reference to a struct's schema. Generic types, such as pages, are inlined instead.
func (s schemas) named(t reflect.Type) map[string]any {
	name := t.String() // such as fsm.Project
	if t == of[inventory.Zombie]() {
		name = "inventory.Stray" // keep the name that the published OpenAPI document uses
	}
	if strings.Contains(name, "[") {
		return s.object(t)
	}
	name = strings.TrimPrefix(name, "httpapi.")
	if _, known := s[name]; !known {
		s[name] = nil // a type may refer to itself
		s[name] = s.object(t)
	}
	return map[string]any{"$ref": "#/components/schemas/" + name}
}

// object returns the schema of a struct. Fields that are never omitted are required.
func (s schemas) object(t reflect.Type) map[string]any {
	properties, required := map[string]any{}, []string{}
	s.fields(t, properties, &required)
	return map[string]any{"type": "object", "properties": properties, "required": required}
}

func (s schemas) fields(t reflect.Type, properties map[string]any, required *[]string) {
	for i := range t.NumField() {
		f := t.Field(i)
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case name == "-" || !f.IsExported():
		case f.Anonymous && name == "":
			s.fields(f.Type, properties, required)
		default:
			if _, again := properties[name]; !again && !strings.Contains(options, "omit") {
				*required = append(*required, name)
			}
			properties[name] = s.of(f.Type) // a struct's own fields are added last, so they override embedded fields
		}
	}
}

// request returns the schema of a request body. No field is required: an omitted field keeps its current or default
// value.
func (s schemas) request(t reflect.Type) map[string]any {
	whole := s.object(t)
	delete(whole, "required")
	return whole
}
