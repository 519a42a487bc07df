# The release workflow generates plugins/*.yaml from the templates in krew/. Only edit the templates.
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: ha-init
spec:
  version: {{ .TagName }}
  homepage: https://github.com/kubectl-ha/kubectl-ha
  shortDescription: Set up a highly available k0s control plane
  description: |
    Sets up a highly available k0s control plane behind HAProxy, over SSH. It uses
    the same cluster file as cfctl and k0sctl. It can also make a single running
    controller, or a cluster from another tool, highly available.
    If the command is interrupted, run it again to finish. For later changes,
    such as upgrades, install the plugin "ha", and run "kubectl ha apply".
  caveats: |
    The plugin connects to hosts over SSH, with the same keys and known_hosts as ssh.
    For shell completion, see
    https://github.com/kubectl-ha/kubectl-ha/blob/main/docs/how-to/completion.md
  platforms:
  - selector:
      matchLabels:
        os: linux
        arch: amd64
    {{ addURIAndSha "https://github.com/kubectl-ha/kubectl-ha/releases/download/{{ .TagName }}/kubectl-ha_linux_amd64.tar.gz" .TagName }}
    bin: kubectl-ha
    files:
    - from: kubectl-ha
      to: .
    - from: LICENSE
      to: .
    - from: kubectl_complete-ha_init
      to: .
  - selector:
      matchLabels:
        os: linux
        arch: arm64
    {{ addURIAndSha "https://github.com/kubectl-ha/kubectl-ha/releases/download/{{ .TagName }}/kubectl-ha_linux_arm64.tar.gz" .TagName }}
    bin: kubectl-ha
    files:
    - from: kubectl-ha
      to: .
    - from: LICENSE
      to: .
    - from: kubectl_complete-ha_init
      to: .
  - selector:
      matchLabels:
        os: darwin
        arch: amd64
    {{ addURIAndSha "https://github.com/kubectl-ha/kubectl-ha/releases/download/{{ .TagName }}/kubectl-ha_darwin_amd64.tar.gz" .TagName }}
    bin: kubectl-ha
    files:
    - from: kubectl-ha
      to: .
    - from: LICENSE
      to: .
    - from: kubectl_complete-ha_init
      to: .
  - selector:
      matchLabels:
        os: darwin
        arch: arm64
    {{ addURIAndSha "https://github.com/kubectl-ha/kubectl-ha/releases/download/{{ .TagName }}/kubectl-ha_darwin_arm64.tar.gz" .TagName }}
    bin: kubectl-ha
    files:
    - from: kubectl-ha
      to: .
    - from: LICENSE
      to: .
    - from: kubectl_complete-ha_init
      to: .
  - selector:
      matchLabels:
        os: windows
        arch: amd64
    {{ addURIAndSha "https://github.com/kubectl-ha/kubectl-ha/releases/download/{{ .TagName }}/kubectl-ha_windows_amd64.zip" .TagName }}
    bin: kubectl-ha.exe
    files:
    - from: kubectl-ha.exe
      to: .
    - from: LICENSE
      to: .
  - selector:
      matchLabels:
        os: windows
        arch: arm64
    {{ addURIAndSha "https://github.com/kubectl-ha/kubectl-ha/releases/download/{{ .TagName }}/kubectl-ha_windows_arm64.zip" .TagName }}
    bin: kubectl-ha.exe
    files:
    - from: kubectl-ha.exe
      to: .
    - from: LICENSE
      to: .
