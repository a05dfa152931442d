name: report failure
# Opens an issue for a scheduled workflow that failed, or adds a comment to the one that is open.
on:
  workflow_call:
permissions: {} # GitHub rejects a caller that grants less than any block of this file
jobs:
  issue:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions: { issues: write }
    steps:
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          TITLE: The ${{ github.workflow }} run fails
          BODY: |
            ${{ github.server_url }}/${{ github.repository }}/actions/runs/${{ github.run_id }} failed at commit ${{ github.sha }}.
            The reports are in its artifacts.
        run: |
          open=$(gh issue list --state open --limit 200 --json number,title \
            --jq 'map(select(.title == env.TITLE)) | .[0].number // empty')
          if [ -n "$open" ]; then
            gh issue comment "$open" --body "$BODY"
          else
            gh issue create --title "$TITLE" --body "$BODY"
          fi
