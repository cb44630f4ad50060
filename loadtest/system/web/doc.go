// Package web holds the tests that run Node.js programs and headless Chromium against the varve
// binary. They have the build tags web and system, and need the programs that `make deps` installs.
//
// The Go tests start the brokers and run a script from testdata. Each folder of testdata is an npm
// project with a lock file. Its packages are installed into varve/web in the user's cache
// directory, and its scripts run in a temporary copy, so the source tree never holds node_modules.
// The modules at the top of testdata serve all projects.
//
// To change a dependency, edit package.json and run this in its folder:
//
//	npm install --package-lock-only --omit-lockfile-registry-resolved
//
// The benchmarks of streams over HTTP are here too, because they compare Varve with the protocol's
// reference server, which needs Node.js. So is the replay from a bucket. Command infra/bench runs them.
//
// The SDKs are tested here too. sdk_scenarios_test.go has one list for Go, Python and TypeScript. A small
// driver in each language runs its steps, with the packages that `make dist` builds.
//
// Every server listens on 127.0.0.1 only, and Chromium resolves no other name.
//
// Applications do not need this package; they use package sdk.
package web
