<?xml version="1.0"?>
<!DOCTYPE suppressions PUBLIC "-//Checkstyle//DTD SuppressionFilter Configuration 1.2//EN" "https://checkstyle.org/dtds/suppressions_1_2.dtd">
<suppressions>
  <!-- Each Java program here is a few files in one flat folder, not a tree of packages. -->
  <suppress checks="PackageDeclaration" files="."/>
</suppressions>
