<!--
  For the ahead-of-time compiler. ToString formats a generated message or its lists as JSON, which nothing here asks for. These calls
  would pull in all of the descriptors, reflection and JSON of Protocol Buffers, and make every installation compile them.
-->
<linker>
  <assembly fullname="Google.Protobuf">
    <type fullname="Google.Protobuf.JsonFormatter">
      <method signature="System.String ToDiagnosticString(Google.Protobuf.IMessage)" body="remove" />
      <method signature="System.Void WriteList(System.IO.TextWriter,System.Collections.IList,System.Int32)" body="remove" />
    </type>
  </assembly>
</linker>
