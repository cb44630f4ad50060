// Package deploy builds what an operator installs: archives for each platform, Debian packages, and
// container images. The folders beside it hold the systemd unit, the compose file and the Helm chart.
//
// Every function must be called in the root of the repository. The tests have the build tags deploy
// and system. They need root, and run in namespaces of their own, without a route to other machines.
//
// Applications do not need this package; they use package sdk.
package deploy
