// Package journey tests what we ship. It installs a release with krew, and uses one cluster as the README says, from the
// quick start to the reset. It only knows the product through kubectl.
package journey
