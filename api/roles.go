package api

import "kontiki/fsm"

// Rule defines who may call a route.
type Rule struct {
	// Role is the minimum role. It is "" if any valid token may call the route, or if the route needs no token.
	Role fsm.UserRole
	Of   Scope
	// Action is the key in Actions that a token with limited actions needs in order to call the route. If Action is "",
	// such tokens cannot call it.
	Action string
	// Commands lists the CLI commands that a caller who satisfies this rule can run.
	Commands []string
}

// Scope says whether a rule requires its role on the cluster or on a project.
type Scope string

// The values of Scope.
const (
	OfCluster Scope = ""        // the role is required on the whole cluster
	OfProject Scope = "project" // the project in the path, or the project of the deployment in the path
	OfAny     Scope = "any"     // the cluster or any project; the response is filtered for the caller
)

// The actions that tokens can be limited to.
const (
	ActionDeploy  = "deploy"  // the routes that `kontiki deploy` uses
	ActionMetrics = "metrics" // the route that Prometheus scrapes
)

// Actions maps each action to a description of what it permits.
var Actions = map[string]string{
	ActionDeploy:  "create deployments and follow their progress",
	ActionMetrics: "read /metrics",
}

// Rules holds the rule of every authenticated route, by method and path. It is the single source of permissions for the
// API, the dashboard, `kontiki help roles` and the manual.
var Rules = map[string]Rule{
	"GET /api/version":      {Of: OfAny, Action: ActionDeploy, Commands: []string{"version"}},
	"GET /api/openapi.json": {Of: OfAny},
	"GET /api/me":           {Of: OfAny, Action: ActionDeploy, Commands: []string{"login", "logout"}},

	"GET /api/projects/:project/snapshots":                  {Role: fsm.Viewer, Of: OfProject, Commands: []string{"volume snapshots"}},
	"POST /api/projects/:project/snapshots":                 {Role: fsm.Deployer, Of: OfProject, Commands: []string{"volume snapshot"}},
	"DELETE /api/projects/:project/snapshots/:number":       {Role: fsm.Operator, Of: OfProject, Commands: []string{"volume delete-snapshot"}},
	"POST /api/projects/:project/snapshots/:number/restore": {Role: fsm.Operator, Of: OfProject},
	"POST /api/projects/:project/snapshots/:number/export":  {Role: fsm.Operator, Of: OfProject, Commands: []string{"volume export"}},
	"POST /api/projects/:project/volumes/import":            {Role: fsm.Operator, Of: OfProject, Commands: []string{"volume import"}},
	"POST /api/projects/:project/volumes/cancel-restore":    {Role: fsm.Operator, Of: OfProject},
	"GET /api/projects/:project/volumes":                    {Role: fsm.Viewer, Of: OfProject, Commands: []string{"volume list"}},
	"POST /api/projects/:project/restore":                   {Role: fsm.Admin, Commands: []string{"projects restore"}},
	"POST /api/snapshots/import":                            {Role: fsm.Admin, Commands: []string{"volume import-snapshots"}},
	"POST /api/projects/:project/volumes/restore":           {Role: fsm.Operator, Of: OfProject, Commands: []string{"volume restore"}},
	"POST /api/projects/:project/volumes/adopt":             {Role: fsm.Operator, Of: OfProject},
	"POST /api/projects/:project/volumes/accept-empty":      {Role: fsm.Operator, Of: OfProject, Commands: []string{"volume accept-empty"}},
	"GET /api/projects/:project/volumes/move":               {Role: fsm.Viewer, Of: OfProject},
	"POST /api/projects/:project/volumes/move":              {Role: fsm.Operator, Of: OfProject, Commands: []string{"volume move"}},
	"DELETE /api/projects/:project/volumes/move":            {Role: fsm.Operator, Of: OfProject},
	"POST /api/projects/:project/volumes/delete-stale":      {Role: fsm.Operator, Of: OfProject, Commands: []string{"volume delete-stale"}},
	"POST /api/projects/:project/volumes/accept-change":     {Role: fsm.Deployer, Of: OfProject, Commands: []string{"volume accept-change"}},

	"GET /api/projects/:project/volumes/delete":  {Role: fsm.Operator, Of: OfProject},
	"POST /api/projects/:project/volumes/delete": {Role: fsm.Operator, Of: OfProject, Commands: []string{"volume delete"}},
	"GET /api/trash": {Role: fsm.Viewer, Of: OfAny, Commands: []string{"volume trash list"}},
	"POST /api/projects/:project/trash/restore":       {Role: fsm.Operator, Of: OfProject, Commands: []string{"volume trash restore"}},
	"POST /api/projects/:project/trash/:entry/export": {Role: fsm.Operator, Of: OfProject, Commands: []string{"volume trash export"}},
	"DELETE /api/projects/:project/trash/:entry":      {Role: fsm.Operator, Of: OfProject, Commands: []string{"volume trash purge"}},

	"GET /api/volumes":                          {Role: fsm.Viewer, Of: OfAny},
	"GET /api/replicas":                         {Role: fsm.Viewer, Of: OfAny, Commands: []string{"ps"}},
	"POST /api/projects/:project/restart":       {Role: fsm.Deployer, Of: OfProject, Commands: []string{"restart"}},
	"POST /api/projects/:project/stop":          {Role: fsm.Deployer, Of: OfProject, Commands: []string{"stop"}},
	"POST /api/projects/:project/start":         {Role: fsm.Deployer, Of: OfProject, Commands: []string{"start"}},
	"PATCH /api/projects/:project/services":     {Role: fsm.Deployer, Of: OfProject, Commands: []string{"scale"}},
	"POST /api/projects/:project/services/plan": {Role: fsm.Viewer, Of: OfProject},

	"GET /api/projects/:project/jobs":                           {Role: fsm.Viewer, Of: OfProject, Commands: []string{"jobs"}},
	"GET /api/projects/:project/jobs/:job":                      {Role: fsm.Viewer, Of: OfProject, Commands: []string{"jobs history", "jobs logs"}},
	"POST /api/projects/:project/jobs/:job/runs":                {Role: fsm.Deployer, Of: OfProject, Commands: []string{"jobs run"}},
	"POST /api/projects/:project/jobs/:job/runs/:number/cancel": {Role: fsm.Deployer, Of: OfProject, Commands: []string{"jobs cancel"}},

	"GET /api/projects/:project/exec":         {Role: fsm.Deployer, Of: OfProject, Commands: []string{"exec"}},
	"GET /api/projects/:project/run":          {Role: fsm.Deployer, Of: OfProject, Commands: []string{"run"}},
	"GET /api/projects/:project/port-forward": {Role: fsm.Deployer, Of: OfProject, Commands: []string{"port-forward"}},
	"GET /api/projects/:project/upload":       {Role: fsm.Deployer, Of: OfProject, Commands: []string{"cp"}},
	"GET /api/projects/:project/download":     {Role: fsm.Deployer, Of: OfProject},

	"POST /api/projects/:project/host-rights/grant":  {Role: fsm.Admin, Commands: []string{"host-rights grant"}},
	"POST /api/projects/:project/host-rights/revoke": {Role: fsm.Admin, Commands: []string{"host-rights revoke"}},

	"GET /api/projects":                         {Role: fsm.Viewer, Of: OfAny, Commands: []string{"projects list"}},
	"POST /api/projects":                        {Role: fsm.Deployer, Of: OfAny, Commands: []string{"projects create"}},
	"GET /api/projects/:project":                {Role: fsm.Viewer, Of: OfProject, Action: ActionDeploy, Commands: []string{"projects domains", "host-rights list"}},
	"PATCH /api/projects/:project":              {Role: fsm.Deployer, Of: OfProject},
	"DELETE /api/projects/:project":             {Role: fsm.Operator, Of: OfProject, Commands: []string{"projects delete"}},
	"GET /api/projects/:project/plan":           {Role: fsm.Viewer, Of: OfProject, Action: ActionDeploy},
	"POST /api/projects/:project/plan":          {Role: fsm.Viewer, Of: OfProject, Action: ActionDeploy},
	"GET /api/projects/:project/deployments":    {Role: fsm.Viewer, Of: OfProject, Action: ActionDeploy, Commands: []string{"previews"}},
	"GET /api/projects/:project/chunks":         {Role: fsm.Deployer, Of: OfProject, Action: ActionDeploy},
	"POST /api/projects/:project/deployments":   {Role: fsm.Deployer, Of: OfProject, Action: ActionDeploy, Commands: []string{"deploy"}},
	"GET /api/projects/:project/rollback":       {Role: fsm.Viewer, Of: OfProject},
	"POST /api/projects/:project/rollback":      {Role: fsm.Deployer, Of: OfProject, Commands: []string{"rollback", "env apply"}},
	"GET /api/projects/:project/logs":           {Role: fsm.Viewer, Of: OfProject, Action: ActionDeploy, Commands: []string{"logs"}},
	"GET /api/projects/:project/traffic":        {Role: fsm.Viewer, Of: OfProject},
	"GET /api/projects/:project/dns":            {Role: fsm.Viewer, Of: OfProject},
	"GET /api/projects/:project/env":            {Role: fsm.Viewer, Of: OfProject, Commands: []string{"env list"}},
	"PATCH /api/projects/:project/env":          {Role: fsm.Deployer, Of: OfProject, Commands: []string{"env set", "env unset"}},
	"GET /api/projects/:project/hook":           {Role: fsm.Viewer, Of: OfProject, Commands: []string{"webhook show"}},
	"PUT /api/projects/:project/hook":           {Role: fsm.Deployer, Of: OfProject, Commands: []string{"webhook set"}},
	"DELETE /api/projects/:project/hook":        {Role: fsm.Deployer, Of: OfProject, Commands: []string{"webhook remove"}},
	"PUT /api/projects/:project/maintenance":    {Role: fsm.Deployer, Of: OfProject, Commands: []string{"maintenance on"}},
	"DELETE /api/projects/:project/maintenance": {Role: fsm.Deployer, Of: OfProject, Commands: []string{"maintenance off"}},
	"GET /api/deployments":                      {Role: fsm.Viewer, Of: OfAny, Action: ActionDeploy, Commands: []string{"deployments"}},
	"GET /api/deployments/:id":                  {Role: fsm.Viewer, Of: OfProject, Action: ActionDeploy},
	"POST /api/deployments/:id/cancel":          {Role: fsm.Deployer, Of: OfProject, Action: ActionDeploy, Commands: []string{"cancel"}},
	"GET /api/deployments/:id/logs":             {Role: fsm.Viewer, Of: OfProject, Action: ActionDeploy},
	"GET /api/deployments/:id/events":           {Role: fsm.Viewer, Of: OfProject, Action: ActionDeploy},
	"GET /api/events":                           {Role: fsm.Viewer, Of: OfAny, Action: ActionDeploy},
	"GET /api/monitoring/health":                {Role: fsm.Viewer, Of: OfAny, Commands: []string{"status"}},
	"GET /api/monitoring/stats":                 {Role: fsm.Viewer, Of: OfAny, Commands: []string{"stats"}},
	"GET /api/monitoring/usage":                 {Role: fsm.Viewer, Of: OfAny, Commands: []string{"usage"}},
	"GET /api/monitoring/deployments/stuck":     {Role: fsm.Viewer, Of: OfAny, Commands: []string{"stuck"}},
	"POST /api/monitoring/reconcile/trigger":    {Role: fsm.Operator, Commands: []string{"reconcile"}},
	"GET /metrics":                              {Role: fsm.Viewer, Action: ActionMetrics},
	"GET /api/repairs":                          {Role: fsm.Viewer, Of: OfAny, Commands: []string{"repairs"}},
	"GET /api/certificates":                     {Role: fsm.Viewer, Of: OfAny, Commands: []string{"certificate"}},
	"GET /api/certificates/:name":               {Role: fsm.Viewer, Of: OfAny, Action: ActionDeploy},
	"PUT /api/certificates/:name":               {Role: fsm.Operator, Of: OfAny, Commands: []string{"certificate set"}},
	"DELETE /api/certificates/:name":            {Role: fsm.Operator, Of: OfAny, Commands: []string{"certificate remove"}},
	"GET /api/alerts":                           {Role: fsm.Viewer, Of: OfAny, Commands: []string{"alerts"}},
	"PUT /api/alerts/silences":                  {Role: fsm.Operator, Of: OfAny, Commands: []string{"alerts silence"}},
	"DELETE /api/alerts/silences":               {Role: fsm.Operator, Of: OfAny, Commands: []string{"alerts unsilence"}},
	"GET /api/channels":                         {Role: fsm.Operator, Of: OfAny, Commands: []string{"channel list"}},
	"GET /api/channels/:name":                   {Role: fsm.Operator, Of: OfAny},
	"PUT /api/channels/:name":                   {Role: fsm.Operator, Of: OfAny, Commands: []string{"channel set"}},
	"DELETE /api/channels/:name":                {Role: fsm.Operator, Of: OfAny, Commands: []string{"channel delete"}},
	"POST /api/channels/:name/test":             {Role: fsm.Operator, Of: OfAny, Commands: []string{"channel test"}},

	"GET /api/projects/:project/previews":                         {Role: fsm.Viewer, Of: OfProject, Commands: []string{"pr list"}},
	"PUT /api/projects/:project/previews":                         {Role: fsm.Deployer, Of: OfProject, Commands: []string{"pr enable"}},
	"DELETE /api/projects/:project/previews":                      {Role: fsm.Deployer, Of: OfProject, Commands: []string{"pr disable"}},
	"GET /api/projects/:project/previews/env":                     {Role: fsm.Viewer, Of: OfProject},
	"PATCH /api/projects/:project/previews/env":                   {Role: fsm.Deployer, Of: OfProject},
	"POST /api/projects/:project/pull-requests/:number/approve":   {Role: fsm.Deployer, Of: OfProject, Commands: []string{"pr approve"}},
	"POST /api/projects/:project/pull-requests/:number/redeploy":  {Role: fsm.Deployer, Of: OfProject, Commands: []string{"pr redeploy"}},
	"DELETE /api/projects/:project/pull-requests/:number/preview": {Role: fsm.Deployer, Of: OfProject, Commands: []string{"pr remove"}},

	"GET /api/cluster":                     {Role: fsm.Viewer, Of: OfAny, Commands: []string{"peers"}},
	"GET /api/cluster/peers":               {Role: fsm.Viewer, Of: OfAny, Action: ActionDeploy},
	"DELETE /api/cluster/peers/:id":        {Role: fsm.Operator, Commands: []string{"peers remove"}},
	"GET /api/cluster/peers/:id/removal":   {Role: fsm.Operator},
	"POST /api/cluster/peers/:id/removals": {Role: fsm.Operator, Commands: []string{"removals"}},
	"GET /api/cluster/peers/:id/impact":    {Role: fsm.Viewer, Commands: []string{"node impact"}},
	"GET /api/cluster/peers/:id/drain":     {Role: fsm.Viewer},
	"GET /api/cluster/peers/:id/failover":  {Role: fsm.Viewer},
	"POST /api/projects/:project/failover": {Role: fsm.Operator, Commands: []string{"node failover"}},
	"POST /api/cluster/peers/:id/drain":    {Role: fsm.Operator, Commands: []string{"node drain"}},
	"POST /api/cluster/peers/:id/undrain":  {Role: fsm.Operator, Commands: []string{"node undrain"}},
	"PUT /api/nodes/:id/log-level":         {Role: fsm.Operator, Commands: []string{"log-level"}},
	"GET /api/cluster/hashes":              {Role: fsm.Viewer, Commands: []string{"hashes"}},
	"GET /api/cluster/upgrade":             {Role: fsm.Viewer, Commands: []string{"upgrade"}},
	"POST /api/cluster/upgrade":            {Role: fsm.Operator, Commands: []string{"upgrade --finish"}},
	"GET /api/cluster/settings":            {Role: fsm.Viewer, Of: OfAny, Action: ActionDeploy, Commands: []string{"settings get"}},
	"PATCH /api/cluster/settings":          {Role: fsm.Operator, Commands: []string{"settings set"}},
	"GET /api/credentials":                 {Role: fsm.Operator, Commands: []string{"credential list"}},
	"GET /api/credentials/:name":           {Role: fsm.Operator},
	"PUT /api/credentials/:name":           {Role: fsm.Operator, Commands: []string{"credential set"}},
	"PATCH /api/credentials/:name":         {Role: fsm.Operator, Commands: []string{"credential allow"}},
	"DELETE /api/credentials/:name":        {Role: fsm.Operator, Commands: []string{"credential remove"}},
	"POST /api/secrets/rotate":             {Role: fsm.Operator, Commands: []string{"secrets rotate"}},
	"GET /api/authority":                   {Role: fsm.Viewer, Commands: []string{"authority"}},
	"POST /api/authority":                  {Role: fsm.Operator, Commands: []string{"authority replace"}},
	"GET /api/fence":                       {Role: fsm.Viewer, Commands: []string{"fence"}},
	"POST /api/fence/lift":                 {Role: fsm.Operator, Commands: []string{"fence lift"}},
	"POST /api/fence/former/:id/forget":    {Role: fsm.Operator, Commands: []string{"fence forget"}},
	"GET /api/gc":                          {Role: fsm.Viewer, Commands: []string{"gc --dry-run"}},
	"POST /api/gc":                         {Role: fsm.Operator, Commands: []string{"gc"}},
	"GET /api/mirror":                      {Role: fsm.Viewer, Commands: []string{"mirror status"}},
	"POST /api/mirror/verify":              {Role: fsm.Operator, Commands: []string{"mirror verify"}},
	"POST /api/mirror/rebuild":             {Role: fsm.Operator, Commands: []string{"mirror rebuild"}},
	"POST /api/mirror/forget":              {Role: fsm.Operator, Commands: []string{"mirror forget"}},

	"GET /api/backups":          {Role: fsm.Viewer, Commands: []string{"backup list"}},
	"POST /api/backups":         {Role: fsm.Operator, Commands: []string{"backup now"}},
	"DELETE /api/backups/:name": {Role: fsm.Operator, Commands: []string{"backup forget"}},

	// Admin only, because a backup contains all of the cluster's keys.
	"POST /api/backup": {Role: fsm.Admin, Commands: []string{"backup"}},
	// Admin only, because a joining node receives all of the cluster's keys.
	"POST /api/cluster/join-tokens": {Role: fsm.Admin, Commands: []string{"token join"}},
	// Anyone may create tokens, but only with permissions that they have themselves.
	"GET /api/tokens":          {Role: fsm.Viewer, Of: OfAny, Commands: []string{"token list"}},
	"POST /api/tokens":         {Role: fsm.Viewer, Of: OfAny, Commands: []string{"token create"}},
	"DELETE /api/tokens/:id":   {Role: fsm.Viewer, Of: OfAny, Commands: []string{"token revoke"}},
	"POST /api/sessions/token": {Of: OfAny},
	"GET /api/sessions":        {Of: OfAny},
	"DELETE /api/sessions":     {Of: OfAny},

	"POST /api/totp/key":            {Of: OfAny},
	"POST /api/totp":                {Of: OfAny, Commands: []string{"totp enable", "totp status"}},
	"POST /api/totp/recovery-codes": {Of: OfAny, Commands: []string{"totp recovery-codes"}},
	"POST /api/totp/disable":        {Of: OfAny, Commands: []string{"totp disable"}},
	"DELETE /api/users/:name/totp":  {Role: fsm.Admin, Of: OfAny, Commands: []string{"user reset-totp"}},

	// Admin only, because the provider decides who is an admin.
	"GET /api/sso":    {Role: fsm.Admin, Commands: []string{"sso show"}},
	"PATCH /api/sso":  {Role: fsm.Admin, Commands: []string{"sso set", "sso map", "sso unmap"}},
	"DELETE /api/sso": {Role: fsm.Admin, Commands: []string{"sso disable"}},

	"GET /api/users":                   {Role: fsm.Admin, Of: OfAny, Commands: []string{"user list"}},
	"POST /api/users":                  {Role: fsm.Admin, Of: OfAny, Commands: []string{"user add"}},
	"PATCH /api/users/:name":           {Role: fsm.Admin, Of: OfAny, Commands: []string{"user set"}},
	"POST /api/users/:name/invite":     {Role: fsm.Admin, Of: OfAny, Commands: []string{"user invite"}},
	"DELETE /api/users/:name/sessions": {Role: fsm.Admin, Of: OfAny, Commands: []string{"user sign-out"}},
	"DELETE /api/users/:name":          {Role: fsm.Admin, Of: OfAny, Commands: []string{"user remove"}},
	"GET /api/audit":                   {Role: fsm.Operator, Of: OfAny, Commands: []string{"audit"}},
}
