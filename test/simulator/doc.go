// Package simulator runs the real loop, planner and diagnosis against clusters in memory. It kills commands, breaks
// hosts, repairs them by hand and edits the cluster file, and checks six rules all the while.
//
//   - The world is what's true: world.go, etcd.go, k0s.go and balancer.go. It never uses the effects of package plan.
//   - A run is one command, and stands in for plugins/internal/execute: run.go, observe.go, and a file area_*.go for
//     each group of commands, actions and checks.
//   - A scenario is a random story: scenario.go and events.go.
//   - The rules are in rules.go and advice.go.
//
// See docs/contributing/testing.md.
package simulator
