"""The packages, the chart, and the commands of the manual."""
