<?xml version="1.0" encoding="utf-8"?>
<zone target="ACCEPT">
  <short>weave</short>
  <description>For the device weave: containers reach each other, this host, and the networks behind it.</description>
</zone>
