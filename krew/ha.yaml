# The release workflow generates plugins/*.yaml from the templates in krew/. Only edit the templates.
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: ha
spec:
  version: {{ .TagName }}
  homepage: https://github.com/kubectl-ha/kubectl-ha
  shortDescription: Run a highly available k0s control plane
  description: |
    Sets up, changes, checks, backs up and recovers a highly available k0s control
    plane, over SSH. It uses the same cluster file as cfctl and k0sctl.
    This plugin has all commands of kubectl-ha, such as "kubectl ha apply",
    which makes the cluster match the file.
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
    - from: kubectl_complete-ha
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
    - from: kubectl_complete-ha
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
    - from: kubectl_complete-ha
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
    - from: kubectl_complete-ha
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
